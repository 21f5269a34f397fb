# shellcheck shell=bash
# Shared by the scripts that run the program coterie or xtask. They set COTERIE_ROOT.

# Cargo chooses the features of dependencies by the packages that are named, so these are always built together.
readonly TOOL_PACKAGES=(--package coterie --package xtask --package vswitch)

print_text() { # print_text TOOL TEXT: prints a help text of a tool without building it, and exits
    local text called
    text=$(cat "$COTERIE_ROOT"/scripts/*/src/"$1/$2.txt")
    printf -v called %q "$0"
    printf '%s\n' "${text//" scripts/$1 "/" $called "}"
    exit
}

# Cargo takes half a second to find out that nothing has changed. Comparing times takes some milliseconds.
are_tools_current() { # are_tools_current PROGRAM
    local stamp=$COTERIE_ROOT/target/release/tools.stamp
    [ -x "$COTERIE_ROOT/target/release/$1" ] && [ -f "$stamp" ] || return
    local changed
    changed=$(cd "$COTERIE_ROOT" && find Cargo.toml Cargo.lock apps drivers images scripts unikernel \
        -name target -prune -o -newer "$stamp" -print -quit)
    [ -z "$changed" ]
}

build_tools() { # build_tools PROGRAM
    are_tools_current "$1" && return
    "$COTERIE_ROOT/scripts/setup"
    local release=$COTERIE_ROOT/target/release
    [ -x "$release/xtask" ] || echo "building the tools; this takes a minute or two the first time" >&2
    mkdir -p "$release"
    # The time before the build: what changes meanwhile is built the next time.
    touch "$release/tools.stamp.$$"
    (cd "$COTERIE_ROOT" && cargo build --quiet --release --target-dir target "${TOOL_PACKAGES[@]}")
    mv "$release/tools.stamp.$$" "$release/tools.stamp"
}

run_tool() { # run_tool TOOL ARGUMENT...: builds the tools if necessary, unless only the help is requested
    local tool=$1 word
    shift
    for word in "$@"; do
        case $word in
            --help | -h) print_text "$tool" help ;;
            audit | --) break ;; # The program knows whose help follows.
        esac
    done
    local words
    case $tool in
        cluster) words=(coterie) ;;
        audit) words=(coterie audit) ;;
        *) words=(xtask "$tool") ;;
    esac
    build_tools "${words[0]}"
    # Messages suggest commands as the user would type them.
    export COTERIE_SCRIPT=$0 COTERIE_TOOL=$tool
    exec "$COTERIE_ROOT/target/release/${words[0]}" "${words[@]:1}" "$@"
}
