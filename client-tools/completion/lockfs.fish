# Fish completion for lockfs(1) and lockfsd(8). `lockfs --complete` prints the candidates.

function __lockfs_complete
    set -l current (commandline -ct)
    set -l found (lockfs --complete (commandline -opc) "$current")
    switch "$found[1]"
        case :files
            __fish_complete_path "$current"
        case :commands
            __fish_complete_command
        case '*'
            string join \n -- $found
    end
end

complete -c lockfs -c lockfsd --no-files --arguments '(__lockfs_complete)'
