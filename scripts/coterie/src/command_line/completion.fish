# Completion of coterie for fish. The program itself finds the candidates.
function __coterie_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l option (string match -r -- '^--[^=]+=' "$current")
    if set -q option[1]
        set -a words (string trim -r -c = -- $option)
        set current (string replace -- $option '' $current)
    end
    for line in ($words[1] complete-words $words[2..] "$current" 2>/dev/null)
        switch $line
            case :files
                printf '%s\n' "$option"(__fish_complete_path "$current")
            case :directories
                printf '%s\n' "$option"(__fish_complete_directories "$current")
            case '*'
                printf '%s\n' "$option$line"
        end
    end
end
complete -c coterie -f -a '(__coterie_complete)'
