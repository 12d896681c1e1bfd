#!/usr/bin/env bash
# Cargo compiles the workspace's crates through this script (.cargo/config.toml). It changes only development builds:
# - They use clippy's driver, which is rustc plus lints. `make lint` then needs no second pass over all crates.
# - A library is linted together with its unit tests. Its other build uses rustc, because clippy turns off some optimisations.
# - Test code is never optimised. A profile applies to a whole package, and some packages are optimised for the simulations. Optimising
#   their tests too would take four times as long to compile, and save only seconds.
# Usage: scripts/compiler.sh RUSTC [ARG...]
case "$*" in
*/debug/deps*) ;;
*) exec "$@" ;;
esac
case " $* " in
*" --test "*) set -- "$@" -C opt-level=0 ;;
*" --crate-name labkeeper_proto "*) ;; # The only library without unit tests.
*" --crate-type lib "*) exec "$@" ;;
esac
# Plain cargo also works without clippy.
if clippy-driver --version >/dev/null 2>&1; then
    exec clippy-driver "$@"
fi
exec "$@"
