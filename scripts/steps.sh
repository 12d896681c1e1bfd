#!/usr/bin/env bash
# Runs make targets in order, then lists the skipped tests, the failures, and the result, duration and processor time of each target.
# A target with a plus runs in the background, and its output is shown last. All output is also kept in target/test-logs.
# A failed target does not stop the others, except a set-up or a build, which they need.
# If LABKEEPER_SKIPS_ALLOWED is set, a skipped test whose line does not match that regular expression is a failure.
# Usage: scripts/steps.sh TARGET... +TARGET TARGET...
set -uo pipefail

logs=$PWD/target/test-logs
rm -rf "$logs"
mkdir -p "$logs"
export LABKEEPER_SKIPS=$logs/skips.log
declare -A background=()
# Each background target has its own process group, so that an interruption ends all of its processes.
trap 'for group in "${background[@]}"; do kill -- "-$group" 2>/dev/null; done' EXIT

run() { # TARGET
    local TIMEFORMAT='%0R %0U %0S'
    { time make --no-print-directory "$1" 2>&1; } 2>"$logs/$1.time" && touch "$logs/$1.ok"
}

# Prints the name, the seed and the start of the error of each failed test, from nextest, pytest and Playwright. It leaves out the nodes'
# logs and the backtraces, so that the reasons fit on the last screen of the output.
print_failures() { # TARGET
    awk '
        /^ *(FAIL|TIMEOUT|SIG[A-Z]+) \[|^ *LABKEEPER_SEED=|^==> .* FAILED / { lines_left = 0; print; next }
        /^ *Error: |^ *thread .* panicked at |^ +[0-9]+\) \[|^(FAILED|ERROR) / { lines_left = 7 }
        /^ *[Ss]tack backtrace:$|^ *failures:$|^ *test / { lines_left = 0 }
        lines_left > 0 && NF && !/^ *\{"timestamp"/ { lines_left--; print substr($0, 1, 900) }' "$logs/$1.log"
}

for target in "$@"; do
    name=${target#+}
    if [ "$target" != "$name" ]; then
        printf '\n######## make %s starts in the background; follow it in target/test-logs/%s.log\n' "$name" "$name"
        set -m
        run "$name" </dev/null >"$logs/$name.log" &
        set +m
        background[$name]=$!
        continue
    fi
    printf '\n######## make %s\n' "$name"
    run "$name" | tee "$logs/$name.log"
    case $name in setup* | build*) [ -e "$logs/$name.ok" ] || break ;; esac
done
for name in "${!background[@]}"; do
    printf '\n######## make %s, in the background\n' "$name"
    tail --lines=+1 --follow --pid="${background[$name]}" "$logs/$name.log"
done
background=()

rows=()
failed=0
processor_total=0
for name in "${@#+}"; do
    if [ ! -e "$logs/$name.time" ]; then
        rows+=("$(printf '  %-15s not run' "$name")")
        continue
    fi
    read -r wall user system < <(tail -n 1 "$logs/$name.time")
    processor_total=$((processor_total + user + system))
    result=ok
    if [ ! -e "$logs/$name.ok" ]; then
        result="FAILED; repeat it: make $name"
        failed=$((failed + 1))
        printf '\n######## failures of make %s\n' "$name"
        print_failures "$name"
    fi
    rows+=("$(printf '  %-15s %5d s %8d s   %s' "$name" "$wall" $((user + system)) "$result")")
done

# Skipped tests as tests/src/skip.rs, pytest and the browser tests report them.
skipped=$(grep -hE '^ *SKIPPED ' "$logs"/*.log | sed 's/^ *//' | sort -u)
printf '\n######## skipped tests\n%s\n' "${skipped:-none}"
if [ -n "$skipped" ] && [ -n "${LABKEEPER_SKIPS_ALLOWED:-}" ] && grep -qvE "$LABKEEPER_SKIPS_ALLOWED" <<<"$skipped"; then
    rows+=("  skips           FAILED; a test was skipped although this machine could run it")
    failed=$((failed + 1))
fi
if [ -e "$logs/build.ok" ]; then
    printf '\n######## ignored tests, which have their own targets\n'
    cargo nextest list --workspace --cargo-quiet --run-ignored only
fi

printf '\n######## summary\n  %-15s %7s %10s\n' stage wall processor
printf '%s\n' "${rows[@]}"
if [ "$failed" -eq 0 ]; then
    printf 'All %d steps passed in %d s, with %d s of processor time.\n' $# "$SECONDS" "$processor_total"
else
    printf '%d of %d steps FAILED after %d s.\n' "$failed" $# "$SECONDS"
    exit 1
fi
