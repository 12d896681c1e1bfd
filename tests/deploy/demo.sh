#!/usr/bin/env bash
# Tests the README's first commands and the web UI with an installed binary, in an empty folder and a network namespace. Needs root.
# Usage: demo.sh DIRECTORY_OF_THE_PROGRAM. A container that has its own network sets IN_CONTAINER=1.
set -euo pipefail
if [ -z "${IN_CONTAINER:-}" ]; then
    # Run as PID 1 of a new namespace, so that the nodes are killed when the script exits.
    [ $$ = 1 ] || exec unshare --net --pid --fork --mount-proc "$0" "$@"
    ip link set lo up
fi
PATH=$(realpath "$1"):$PATH
commands=$(grep '^labkeeper ' "$(dirname "$0")/../../README.md")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

labkeeper demo >demo.log 2>&1 &
timeout 60 sh -c 'until grep -q http://127.0.0.1:7680 demo.log; do sleep 0.1; done' || { cat demo.log; exit 1; }
bash -exc "$commands"
get() {
    exec 3<>/dev/tcp/127.0.0.1/7680
    printf 'GET /%s HTTP/1.0\r\nHost: 127.0.0.1:7680\r\n\r\n' "$1" >&3
    cat <&3 >response
}
get ''
get "$(grep -o 'assets/index-[^"]*\.js' response)"
grep -ai '^content-type: .*javascript' response
kill $!
wait
