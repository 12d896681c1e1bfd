#!/usr/bin/env bash
# Builds the Debian package. Called by all.sh.
# Usage: deb.sh PREFIX SCRATCH FILE
set -euo pipefail
prefix=$1 root=$2 file=$3
doc=$root/usr/share/doc/labkeeper
# Debian requires an address. The commit's author is the same for every build of that commit.
maintainer=${PACKAGE_MAINTAINER:-$(git log -1 --format='%an <%ae>')}

mkdir -p "$root/lib"
cp -r "$prefix" "$root/usr"
# Debian 12 expects systemd units in /lib.
mv "$root/usr/lib/systemd" "$root/lib"
sed -i 's|/usr/local/bin/|/usr/bin/|' "$root"/lib/systemd/system/*
install -D -m 644 deploy/debian/needrestart.conf "$root/etc/needrestart/conf.d/labkeeper.conf"
install -m 644 deploy/debian/copyright "$doc"
rm "$doc/LICENSE-APACHE"
gzip -9n <CHANGELOG.md >"$doc/NEWS.gz"
printf 'labkeeper (%s) stable; urgency=medium\n\n  * See NEWS.gz for the changes.\n\n -- %s  %s\n' "$VERSION" \
    "$maintainer" "$(date -uRd "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$doc/changelog.gz"

size=$(find "$root" -type f -printf '%s\n' | awk '{ kb += int(($1 + 1023) / 1024) } END { print kb }')
glibc=$(objdump -p "$root/usr/bin/labkeeper" | grep -oP 'GLIBC_\K[0-9.]+' | sort -V | tail -1)
install -D -t "$root/DEBIAN" deploy/debian/{postinst,prerm,postrm}
control=$(sed "s/@VERSION@/$VERSION/; s/@ARCHITECTURE@/$ARCHITECTURE/; s/@SIZE@/$size/; s/@GLIBC@/$glibc/" deploy/debian/control)
# A name can have characters that sed would interpret.
printf '%s\n' "${control/@MAINTAINER@/"$maintainer"}" >"$root/DEBIAN/control"
(cd "$root" && find etc -type f -printf '/%p\n' >DEBIAN/conffiles && find lib usr -type f | sort | xargs md5sum >DEBIAN/md5sums)
find "$root" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
# xz is Debian's default. Ubuntu's is zstd, which dpkg cannot read before Debian 12.
dpkg-deb -Zxz --root-owner-group --build "$root" "$file" >/dev/null
