#!/usr/bin/env bash
# Builds the programs and wheels of released versions from their commits into target/released, for the mixed-version tests.
# It keeps the files that exist. Without arguments, it builds every release.
# Usage: build-released.sh [VERSION...]
set -euo pipefail
cd "$(dirname "$0")/.."

declare -A commits=(
    [0.1.0]=03859b5de546c0ad497c81dededae86696329b27
    [0.2.0]=727cd8eefc0264d3abea65db4a405da6eff8dc3c
    [0.3.0]=63e25bb14c49073b578747b55b82e947235d3019
    [0.4.0]=5393165bb2d466f0b6864a8e9799232824400f85
    [0.5.0]=2613dfa1f18738b7bca9755fe91516e7053c85f0
)
out=$PWD/target/released

fail() {
    echo "error: $*" >&2
    exit 1
}

# Unpacks the release into $sources, once.
unpack() {
    [ ! -d "$sources" ] || return 0
    git cat-file -e "$commit^{commit}" 2>/dev/null ||
        fail "version $version is commit $commit, which this copy lacks. Use a git clone; in a shallow one, run \`git fetch --unshallow\`"
    mkdir -p "$sources" "$out"
    # With -m the files are new, so cargo never takes the output of another release for theirs.
    git archive "$commit" | tar -xm -C "$sources"
}

# Uses the dev profile, with which the release ran its own tests. The releases share the dependencies that they have in common.
build_program() (
    cd "$sources"
    echo "labkeeper $version: building the web UI"
    (cd ui && npm ci --include=dev --no-audit --no-fund && npm run build)
    echo "labkeeper $version: compiling the program, which takes several minutes"
    unset RUSTC_WORKSPACE_WRAPPER RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_TARGET LABKEEPER_UI_DIST
    CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false CARGO_PROFILE_DEV_STRIP=symbols \
        cargo build --locked --package labkeeper --bin labkeeper --features require-ui --target-dir "$work/target"
    publish "$work/target/debug/labkeeper" "$program"
)

build_wheel() {
    echo "labkeeper $version: building the wheel"
    # The system's Python may have no pip.
    [ -d "$work/venv" ] || python3 -m venv "$work/venv"
    "$work/venv/bin/pip" wheel --quiet --no-deps --wheel-dir "$work" "$sources/python"
    publish "$work/$wheel" "$wheel"
}

# The rename ensures that an interrupted copy does not count as built.
publish() {
    cp "$1" "$out/$2.part"
    mv "$out/$2.part" "$out/$2"
    echo "wrote target/released/$2"
}

mapfile -t releases < <(printf '%s\n' "${!commits[@]}" | sort -V)
[ $# -gt 0 ] || set -- "${releases[@]}"
for version; do
    [[ -n $version && -n ${commits[$version]:-} ]] || fail "'$version' is not a release; choose from ${releases[*]}"
done

# Cargo reads .cargo/config.toml in every parent directory, so the build runs outside the repository. /tmp may be too small for it.
work=$(mktemp -d "${TMPDIR:-/var/tmp}/labkeeper-released.XXXXXX")
trap 'rm -rf "$work"' EXIT

for version; do
    commit=${commits[$version]} sources=$work/$version program=labkeeper-$version wheel=labkeeper-$version-py3-none-any.whl
    if [ ! -e "$out/$program" ]; then
        unpack
        build_program
    fi
    # Version 0.1.0 has no Python package.
    if [ "$version" != 0.1.0 ] && [ ! -e "$out/$wheel" ]; then
        unpack
        build_wheel
    fi
done
