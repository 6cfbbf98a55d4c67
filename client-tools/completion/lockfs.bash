# Completion of lockfs(1) and lockfsd(8) for bash. `lockfs --complete` knows the candidates.
# shellcheck shell=bash

_lockfs()
{
    local line=${COMP_LINE:0:COMP_POINT} words
    # COMP_WORDS would have `=` as a word of its own.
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
