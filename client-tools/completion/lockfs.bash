# Bash completion for lockfs(1) and lockfsd(8). `lockfs --complete` prints the candidates.
# shellcheck shell=bash

_lockfs()
{
    local line=${COMP_LINE:0:COMP_POINT} words
    # Split the line here, because COMP_WORDS treats `=` as a separate word.
    read -ra words <<<"$line"
    [[ $line != *' ' ]] || words+=('')
    mapfile -t COMPREPLY < <(lockfs --complete "${words[@]}" | cut -f 1)
    [[ ${words[-1]} != *=* ]] || COMPREPLY=("${COMPREPLY[@]#*=}")
    case ${COMPREPLY[*]} in
    :files) COMPREPLY=() && compopt -o default ;;
    :commands) mapfile -t COMPREPLY < <(compgen -c -- "${words[-1]}") ;;
    *= | '') compopt -o nospace ;;
    esac
}

complete -F _lockfs lockfs lockfsd
