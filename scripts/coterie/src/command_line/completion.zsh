#compdef coterie
# Completion of coterie for zsh. The program itself finds the candidates.
_coterie() {
    local line
    local -a before found
    before=("${(@Q)words[2,CURRENT-1]}")
    compset -P 1 '--*=' && before+=("${IPREFIX%=}")
    for line in "${(@f)$(${~words[1]} complete-words "${before[@]}" "$PREFIX" 2>/dev/null)}"; do
        case $line in
            :files) _files ;;
            :directories) _files -/ ;;
            ?*) found+=("${${line%$'\t'}/$'\t'/:}") ;;
        esac
    done
    _describe coterie found
    (( compstate[nmatches] ))
}
if [[ $funcstack[1] == _coterie ]]; then _coterie "$@"; else compdef _coterie coterie; fi
