# shellcheck shell=bash
# Shared by the scripts that build or run the tools and images. They set COTERIE_ROOT.
# shellcheck disable=SC2153 # That is no misspelling of COTERIE_TOOL.

# Cargo chooses the features of dependencies by the packages that are named, so these are always built together.
readonly BENCH_PACKAGES=(--package coterie --package bench --package vswitch)
# Seconds between two reports of progress.
readonly PROGRESS_EVERY=5

# The images use unstable features of the compiler, which any later version may change.
# shellcheck disable=SC2034 # scripts/image and scripts/setup use them.
readonly RUST_MIN=1.95 RUST_TESTED_MAX=1.96

version_at_least() { # version_at_least HAVE WANTED
    [ "$(printf '%s\n%s\n' "$2" "$1" | sort -V | head -n 1)" = "$2" ]
}

rustc_version() { # rustc_version RUSTC: prints a version such as 1.95.0, or nothing if it does not run
    "$1" --version 2>/dev/null | awk '{ print $2 }'
}

# Debian's build comes last: it is slower than that of rustup.
compiler_with_source() { # prints the first compiler that has the source of the standard library
    local candidate sysroot
    for candidate in rustc /usr/bin/rustc; do
        sysroot=$("$candidate" --print sysroot 2>/dev/null) || continue
        [ -f "$sysroot/lib/rustlib/src/rust/library/core/Cargo.toml" ] && command -v "$candidate" && return
    done
    return 1
}

print_as_called() { # print_as_called TOOL TEXT: prints it with the script named as the user has called it, and exits
    local called
    printf -v called %q "$0"
    printf '%s\n' "${2//" scripts/$1 "/" $called "}"
    exit
}

print_text() { # print_text bench NAME: prints a help text of the benchmarks without building them, and exits
    local text
    text=$(cat "$COTERIE_ROOT/tests/$1/src/$2.txt")
    print_as_called "$1" "$text"
}

# A test of the program generates the file. The help of each command follows a line '== COMMAND =='.
print_help() { # print_help TOOL ARGUMENT...: prints the help of the command among them without a build, and exits
    local file=$COTERIE_ROOT/scripts/coterie/help.txt word option='' heading=''
    for word in "${@:2}"; do
        if [ -n "$option" ] && grep -qF " $option <" "$file"; then
            option='' # The word is its value.
        elif [[ $word == -* ]]; then
            option=$word
        elif grep -qxF "== $word ==" "$file"; then
            heading="== $word =="
            break
        fi
    done
    print_as_called "$1" "$(awk -v wanted="$heading" '/^== / { heading = $0; next } heading == wanted' "$file")"
}

# Cargo takes half a second to find out that nothing has changed. Comparing times takes some milliseconds.
is_current() { # is_current FILE SOURCE...: whether no source has changed since `stamped` began to build the file
    [ -f "$1" ] && [ -f "$1.stamp" ] || return
    local changed
    changed=$(cd "$COTERIE_ROOT" && find "${@:2}" -name target -prune -o -newer "$1.stamp" -print -quit)
    [ -z "$changed" ]
}

stamped() { # stamped FILE COMMAND...: runs the command that builds a file, and records when it began
    mkdir -p "${1%/*}"
    # What changes during the build is built the next time.
    touch "$1.stamp.$$"
    "${@:2}" || { rm "$1.stamp.$$"; return 1; }
    mv "$1.stamp.$$" "$1.stamp"
}

describe_log() { # describe_log FILE: prints how far the build that writes this file has come
    awk '$1 ~ /^(Compiling|Checking)$/ { crates++; last = tolower($1) " " $2; next }
         $1 ~ /^Download/ { last = "downloading crates" }
         $1 ~ /^(setup|image):/ { last = substr($0, 8) }
         END { printf "%s%s", crates ? crates " crates, " : "", last ? substr(last, 1, 40) : "working" }' "$1"
}

# The compiler is some percent faster with huge pages. Debian's build uses glibc's allocator, and rustup's jemalloc.
with_huge_pages() { # with_huge_pages COMMAND...
    local tunables=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864:glibc.malloc.tcache_count=1000
    GLIBC_TUNABLES=${GLIBC_TUNABLES-$tunables} MALLOC_CONF=${MALLOC_CONF-thp:always,metadata_thp:always} "$@"
}

# Cargo is silent for as long as one crate takes, which can be a minute.
with_progress() { # with_progress WHAT COMMAND...: runs a build, and reports on standard error how far it is
    if [ -n "${COTERIE_HAS_PROGRESS:-}" ]; then "${@:2}"; return; fi
    local log reporter status=0 start=$SECONDS line='%s\n'
    [ ! -t 2 ] || line='%s\033[K\r'
    log=$(mktemp)
    (
        trap 'rm -f "$log"' EXIT
        # Without an interrupt, the script ends this process. After one, the script is gone.
        for ((pause = 1; ; pause = PROGRESS_EVERY)); do
            sleep "$pause" 2>/dev/null && kill -0 $$ 2>/dev/null || exit 0
            # shellcheck disable=SC2059
            printf "$line" "building $1: $((SECONDS - start)) s, $(describe_log "$log")" >&2
        done
    ) >/dev/null &
    reporter=$!
    COTERIE_HAS_PROGRESS=1 with_huge_pages "${@:2}" >"$log" 2>&1 || status=$?
    [ ! -t 2 ] || printf '\033[K' >&2
    grep -vE '^ *(Compiling|Checking|Download(ing|ed)|Finished|Updating|Blocking|Locking|Adding) ' "$log" >&2 || true
    kill "$reporter" 2>/dev/null || true
    return "$status"
}

build_tools() { # build_tools PROFILE WITH-IMAGE OPTION...: the image is built at the same time if that is 1
    cd "$COTERIE_ROOT" && scripts/setup || return
    local cargo=(cargo build --profile "$1" --target-dir target "${@:3}")
    if [ "$2" -eq 0 ]; then "${cargo[@]}"; return; fi
    # In a pipeline, unlike in the background, both get Ctrl-C. The image has the longer chain of crates.
    scripts/image --quick >&2 | nice "${cargo[@]}"
}

boots_own_image() { # boots_own_image ARGUMENT...: whether this call of scripts/cluster needs the usual image
    [[ " $* " == *' up '* && " $* " != *' --image'* && " $* " != *' --adversary '* ]]
}

ensure_program() { # ensure_program PROGRAM ARGUMENT...: builds it with these for build_tools, unless it is current
    local inputs=(Cargo.toml Cargo.lock apps drivers images scripts unikernel)
    [ "${1##*/}" != bench ] || inputs+=(tests/bench tests/harness)
    is_current "$1" "${inputs[@]}" && return
    local what='the tools'
    [ "$3" -eq 0 ] || what+=' and the image'
    (stamped "$1" with_progress "$what" build_tools "${@:2}")
}

run_tool() { # run_tool TOOL ARGUMENT...: builds the tool if necessary, unless only the help is requested
    local tool=$1 word program with_image=0
    shift
    [ "$tool" != audit ] || set -- audit "$@"
    for word in "$@"; do
        case $tool:$word in
            bench:--help | bench:-h) print_text bench help ;;
            "$tool":--help | "$tool":-h) print_help "$tool" "$@" ;;
            "$tool":--) break ;;
        esac
    done
    if [ "$tool" = bench ]; then
        program=${COTERIE_TOOLS:-$COTERIE_ROOT/target/release}/bench
        [ -n "${COTERIE_TOOLS:-}" ] || ensure_program "$program" release 0 "${BENCH_PACKAGES[@]}"
        # Benchmarks call scripts/cluster, which must be optimised like them.
        export COTERIE_TOOLS=${program%/*}
    else
        program=${COTERIE_TOOLS:-$COTERIE_ROOT/target/tools}/coterie
        # Whoever has tools but no image has only booted others. The program builds it if a cluster needs it.
        if boots_own_image "$@" && [[ ! -f $program || -f $COTERIE_ROOT/target/coterie-node ]]; then with_image=1; fi
        [ -n "${COTERIE_TOOLS:-}" ] || ensure_program "$program" tools "$with_image" --package coterie
    fi
    # Messages suggest commands as the user would type them.
    export COTERIE_SCRIPT=$0 COTERIE_TOOL=$tool
    exec "$program" "$@"
}
