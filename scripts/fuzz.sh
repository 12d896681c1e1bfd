#!/usr/bin/env bash
# Builds tests/fuzz with libFuzzer's coverage instrumentation, and runs it. The corpus and any failing input stay in target/fuzz.
# Usage: scripts/fuzz.sh MINUTES
set -euo pipefail
cd "$(dirname "$0")/.."

# With an explicit target, the flags do not apply to build scripts.
target=$(rustc --print host-tuple)
flags="-Cpasses=sancov-module"
for option in level=4 inline-8bit-counters pc-table trace-compares; do flags+=" -Cllvm-args=-sanitizer-coverage-$option"; done
RUSTFLAGS=$flags cargo build --release --locked --manifest-path tests/fuzz/Cargo.toml --target "$target" --target-dir target/fuzz

mkdir -p target/fuzz/corpus
exec "target/fuzz/$target/release/codecs" -max_total_time=$(($1 * 60)) -max_len=2048 -timeout=5 -dict=tests/fuzz/codecs.dict \
    -print_final_stats=1 -artifact_prefix=target/fuzz/ target/fuzz/corpus
