#compdef lockfs lockfsd
# Completion of lockfs(1) and lockfsd(8) for zsh. `lockfs --complete` knows the candidates.

local -a found complete open
found=(${(f)"$(lockfs --complete "${(@)words[1,CURRENT-1]}" "$PREFIX")"})
case $found[1] in
:files) _files ;;
:commands) _command_names -e ;;
*)
    found=(${${found%$'\t'}/$'\t'/:})
    # A value follows `ttl=` without a space.
    open=(${(M)found:#*=:*})
    complete=(${found:#*=:*})
    _describe argument complete -- open -S ''
    ;;
esac
