# shellcheck shell=bash
# Shared by the scripts that run a tool of scripts/xtask. They set COTERIE_ROOT.

print_text() { # print_text TOOL TEXT: prints a help text of a tool without building it, and exits
    exec cat "$COTERIE_ROOT"/scripts/*/src/"$1/$2.txt"
}

# Cargo takes half a second to find out that nothing has changed. Comparing times takes some milliseconds.
are_tools_current() {
    local stamp=$COTERIE_ROOT/target/release/tools.stamp
    [ -x "$COTERIE_ROOT/target/release/xtask" ] && [ -f "$stamp" ] || return
    local changed
    changed=$(cd "$COTERIE_ROOT" && find Cargo.toml Cargo.lock apps drivers images scripts unikernel \
        -name target -prune -o -newer "$stamp" -print -quit)
    [ -z "$changed" ]
}

build_tools() {
    are_tools_current && return
    "$COTERIE_ROOT/scripts/setup"
    local release=$COTERIE_ROOT/target/release
    [ -x "$release/xtask" ] || echo "building the tools; this takes a minute or two the first time" >&2
    mkdir -p "$release"
    # The time before the build: what changes meanwhile is built the next time.
    touch "$release/tools.stamp.$$"
    (cd "$COTERIE_ROOT" && cargo build --quiet --release --package xtask --package vswitch --target-dir target)
    mv "$release/tools.stamp.$$" "$release/tools.stamp"
}

run_tool() { # run_tool TOOL ARGUMENT...: builds the tools if necessary, unless only the help is requested
    local tool=$1 word
    shift
    for word in "$@"; do
        case $word in
            --help | -h) print_text "$tool" help ;;
            --) break ;;
        esac
    done
    build_tools
    # Messages suggest commands as the user would type them.
    export COTERIE_SCRIPT=$0
    exec "$COTERIE_ROOT/target/release/xtask" "$tool" "$@"
}
