#compdef lockfs lockfsd
# Zsh completion for lockfs(1) and lockfsd(8). `lockfs --complete` prints the candidates.

local -a found complete open
found=(${(f)"$(lockfs --complete "${(@)words[1,CURRENT-1]}" "$PREFIX")"})
case $found[1] in
:files) _files ;;
:commands) _command_names -e ;;
*)
    found=(${${found%$'\t'}/$'\t'/:})
    # Add no space after a candidate such as `ttl=`, because its value follows directly.
    open=(${(M)found:#*=:*})
    complete=(${found:#*=:*})
    _describe argument complete -- open -S ''
    ;;
esac
