#!/usr/bin/env bash
# Packages the built binary for TARGET: .deb, .tar.gz, container image, SBOM and checksums.
# The output is reproducible for the same binary and commit.
# Usage: all.sh MANUAL DIRECTORY
set -euo pipefail
manual=$(realpath -e "$1")
out=$(realpath -m "$2")
cd "$(dirname "$0")/../.."
. scripts/package/target.sh
umask 022
labkeeper() { $EMULATOR "$PROGRAM" "$@"; }

SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
VERSION=$(labkeeper --version | cut -d' ' -f2)
export SOURCE_DATE_EPOCH VERSION LC_ALL=C
export TAR_OPTIONS="--sort=name --mtime=@$SOURCE_DATE_EPOCH --owner=0 --group=0 --numeric-owner --format=gnu"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
name=labkeeper_${VERSION}_$ARCHITECTURE

# The files that are installed under /usr or /usr/local.
prefix=$work/$name
doc=$prefix/share/doc/labkeeper
install -D "$PROGRAM" "$prefix/bin/labkeeper"
install -D -m 644 -t "$prefix/lib/systemd/system" deploy/systemd/*.{service,socket}
install -D -m 644 deploy/systemd/labkeeper.sysusers "$prefix/lib/sysusers.d/labkeeper.conf"
install -D -m 644 -t "$doc/examples" deploy/example/* deploy/prometheus/* deploy/grafana/*
install -m 644 -t "$doc" README.md LICENSE-*
cp -r --no-preserve=mode "$manual" "$doc/html"
labkeeper man "$prefix/share/man/man1"
gzip -9n "$prefix"/share/man/man1/*
for file in bash-completion/completions/labkeeper zsh/vendor-completions/_labkeeper fish/vendor_completions.d/labkeeper.fish; do
    labkeeper completions "${file%%[-/]*}" | install -D -m 644 /dev/stdin "$prefix/share/$file"
done

mkdir -p "$out"
python3 scripts/package/sbom.py "$VERSION" | tee "$out/$name.cdx.json" | gzip -9n >"$doc/labkeeper.cdx.json.gz"
tar -C "$work" -c "$name" | gzip -n >"$out/$name.tar.gz"
scripts/package/deb.sh "$prefix" "$work/deb" "$out/$name.deb"
scripts/package/image.sh "$prefix" "$work/image" "$out/$name.oci.tar"
cd "$out"
sha256sum "labkeeper_${VERSION}_"* | tee SHA256SUMS
