#!/usr/bin/env bash
# Prints the number of the slice that CI runs. It advances by one each day, and follows the date of
# the last commit outside the manual. A commit therefore always gets the same slice, and a fix on
# the same day repeats the slice that failed. Without git's history, it follows today's date.
# Usage: scripts/suites/slice-number.sh COUNT
set -euo pipefail
cd "$(dirname "$0")/../.."

committed_at=$(git log -1 --format=%ct -- . ':!docs' ':!*.md' 2>/dev/null || true)
day=$((${committed_at:-$(date +%s)} / 86400))
echo $((day % $1 + 1))
