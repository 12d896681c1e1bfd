#!/usr/bin/env bash
# Tests that an installed manual has its pages, the Python API reference, and the files that the search needs without a web server.
# Usage: manual.sh DIRECTORY
set -euxo pipefail
cd "$1"

grep -q 'href="guides/install.html"' index.html
grep -q 'id="labkeeper.Lab.set"' reference/python/client.html
grep -q LAB3005 search/search_index.js
for file in $(grep -oP '<(script src|link rel="stylesheet" href)="\K[^"]+' index.html); do
    [ -s "$file" ]
done
