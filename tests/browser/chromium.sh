#!/bin/sh
# Starts Chromium at a low priority. The nodes and simulated devices beside it have short timeouts, and the browser has none.
# Playwright gives the browser its own session. A kernel with autogroups shares the processor between sessions first (sched(7)).
# At this priority, two browsers together get half of a busy processor.
chromium=${LABKEEPER_CHROMIUM:-$(command -v chromium || command -v chromium-browser || echo chromium)}

# A check for the browser runs in its caller's session, whose priority must stay.
[ "$1" != --version ] || exec "$chromium" --version

{ echo 3 >/proc/self/autogroup; } 2>/dev/null
exec nice -n 3 "$chromium" "$@"
