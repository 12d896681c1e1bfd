#!/bin/sh
# Starts Chromium at a low priority. The nodes and simulated devices beside it have short timeouts, and the browser has none.
# Playwright gives the browser its own session. A kernel with autogroups shares the processor between sessions first (sched(7)).
# At this priority, two browsers together get half of a busy processor.
{ echo 3 >/proc/self/autogroup; } 2>/dev/null
exec nice -n 3 "${LABKEEPER_CHROMIUM:-/usr/bin/chromium}" "$@"
