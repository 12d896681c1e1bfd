#!/usr/bin/env bash
# Builds the container image as an OCI archive. It contains the binary and Debian's libc, and no shell. The build needs no
# container engine or base image. Called by all.sh.
# Usage: image.sh PREFIX SCRATCH FILE
set -euo pipefail
prefix=$1 root=$2/root layout=$2/layout layer=$2/layer.tar file=$3
user=65532
type=application/vnd.oci.image

install -D "$prefix/bin/labkeeper" "$root/usr/bin/labkeeper"
install -D -m 644 -t "$root/usr/share/doc/labkeeper" "$prefix"/share/doc/labkeeper/{LICENSE-*,*.gz}
# The loader lists the libraries that it finds, like `ldd`.
loader=$(readelf --program-headers "$prefix/bin/labkeeper" | grep -oP 'interpreter: \K[^]]+')
for library in $($EMULATOR "$LIBRARIES$loader" --list "$prefix/bin/labkeeper" | grep -oP '=> \K/\S+' | grep -v /ld-linux) "$loader"; do
    install -D "$LIBRARIES$library" "$root$library"
done
cp -rL --parents /usr/share/doc/{libc6,ca-certificates}/copyright "$root"
cp -r --parents /usr/share/zoneinfo "$root"
# Debian's CA certificates, without any that were added locally.
awk 1 /usr/share/ca-certificates/mozilla/*.crt | install -D -m 644 /dev/stdin "$root/etc/ssl/certs/ca-certificates.crt"
echo "labkeeper:x:$user:$user::/var/lib/labkeeper:" >"$root/etc/passwd"
echo "labkeeper:x:$user:" >"$root/etc/group"
mkdir -p "$root"/{etc/labkeeper,var/lib} "$layout/blobs/sha256"
tar -C "$root" -cf "$layer" .
mkdir -m 750 "$root/var/lib/labkeeper"
tar -C "$root" --owner=$user --group=$user -rf "$layer" ./var/lib/labkeeper

sum() { sha256sum "$1" | cut -c1-64; }
# Stores standard input as a blob named by its digest, and prints the fields of its descriptor.
blob() {
    cat >"$layout/blob"
    printf '"mediaType":"%s","digest":"sha256:%s","size":%s' "$type.$1" "$(sum "$layout/blob")" "$(stat -c %s "$layout/blob")"
    mv "$layout/blob" "$layout/blobs/sha256/$(sum "$layout/blob")"
}

files=$(gzip -n <"$layer" | blob layer.v1.tar+gzip)
config=$(blob config.v1+json <<END
{"architecture":"$ARCHITECTURE","os":"linux","created":"$(date -ud "@$SOURCE_DATE_EPOCH" +%FT%TZ)",
 "config":{"User":"$user:$user","Env":["PATH=/usr/bin"],"WorkingDir":"/var/lib/labkeeper","Volumes":{"/var/lib/labkeeper":{}},
  "Entrypoint":["labkeeper"],"Cmd":["node","--config","/etc/labkeeper/node.toml"],"ExposedPorts":{"7600/tcp":{},"7680/tcp":{}},
  "Healthcheck":{"Test":["CMD","labkeeper","health"]}},
 "rootfs":{"type":"layers","diff_ids":["sha256:$(sum "$layer")"]}}
END
)
manifest=$(blob manifest.v1+json <<END
{"schemaVersion":2,"mediaType":"$type.manifest.v1+json","config":{$config},"layers":[{$files}]}
END
)
echo '{"imageLayoutVersion":"1.0.0"}' >"$layout/oci-layout"
# Docker's containerd image store takes the name from the second annotation, and can run the image only under its full name.
cat >"$layout/index.json" <<END
{"schemaVersion":2,"manifests":[{$manifest,"annotations":{"org.opencontainers.image.ref.name":"labkeeper:$VERSION",
 "io.containerd.image.name":"docker.io/library/labkeeper:$VERSION"}}]}
END
# The equivalent manifest for `docker load`.
path() { echo "blobs/sha256/$(grep -oP 'sha256:\K\w+' <<<"$1")"; }
cat >"$layout/manifest.json" <<END
[{"Config":"$(path "$config")","RepoTags":["labkeeper:$VERSION"],"Layers":["$(path "$files")"]}]
END
tar -C "$layout" -cf "$file" blobs index.json manifest.json oci-layout
