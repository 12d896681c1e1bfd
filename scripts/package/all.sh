#!/usr/bin/env bash
# Packages a built binary for this machine's architecture: .deb, .tar.gz, container image, SBOM and checksums.
# The output is reproducible for the same binary and commit.
# Usage: all.sh PROGRAM MANUAL DIRECTORY
set -euo pipefail
program=$(realpath "$1")
manual=$(realpath -e "$2")
out=$(realpath -m "$3")
cd "$(dirname "$0")/../.."
umask 022

SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
VERSION=$("$program" --version | cut -d' ' -f2)
ARCHITECTURE=$(dpkg --print-architecture)
export SOURCE_DATE_EPOCH VERSION ARCHITECTURE LC_ALL=C
export TAR_OPTIONS="--sort=name --mtime=@$SOURCE_DATE_EPOCH --owner=0 --group=0 --numeric-owner --format=gnu"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
name=labkeeper_${VERSION}_$ARCHITECTURE

# The files that are installed under /usr or /usr/local.
prefix=$work/$name
doc=$prefix/share/doc/labkeeper
install -D -s "$program" "$prefix/bin/labkeeper"
install -D -m 644 -t "$prefix/lib/systemd/system" deploy/systemd/*.{service,socket}
install -D -m 644 deploy/systemd/labkeeper.sysusers "$prefix/lib/sysusers.d/labkeeper.conf"
install -D -m 644 -t "$doc/examples" deploy/example/* deploy/prometheus/* deploy/grafana/*
install -m 644 -t "$doc" README.md LICENSE-*
cp -r --no-preserve=mode "$manual" "$doc/html"
"$program" man "$prefix/share/man/man1"
gzip -9n "$prefix"/share/man/man1/*
for file in bash-completion/completions/labkeeper zsh/vendor-completions/_labkeeper fish/vendor_completions.d/labkeeper.fish; do
    "$program" completions "${file%%[-/]*}" | install -D -m 644 /dev/stdin "$prefix/share/$file"
done

mkdir -p "$out"
python3 scripts/package/sbom.py "$VERSION" | tee "$out/$name.cdx.json" | gzip -9n >"$doc/labkeeper.cdx.json.gz"
tar -C "$work" -c "$name" | gzip -n >"$out/$name.tar.gz"
scripts/package/deb.sh "$prefix" "$work/deb" "$out/$name.deb"
scripts/package/image.sh "$prefix" "$work/image" "$out/$name.oci.tar"
cd "$out"
sha256sum "$name".* | tee SHA256SUMS
