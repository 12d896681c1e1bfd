# shellcheck shell=bash
# Describes the packages' target. The other scripts include this file from the repository's root. TARGET defaults to this machine.
case ${TARGET:-$(uname -m)} in
x86-64 | x86_64 | amd64) MACHINE=x86_64 ARCHITECTURE=amd64 ;;
aarch64 | arm64) MACHINE=aarch64 ARCHITECTURE=arm64 ;;
*)
    echo "there are no packages for ${TARGET:-$(uname -m)}; use TARGET=x86-64 or TARGET=aarch64" >&2
    exit 2
    ;;
esac
RUST_TARGET=$MACHINE-unknown-linux-gnu
# The oldest glibc that the program runs on. RHEL 8 has it.
GLIBC=2.28
# PACKAGE_PROFILE=demo tries the scripts without the long optimized build.
PROGRAM=target/package-build/$RUST_TARGET/${PACKAGE_PROFILE:=dist}/labkeeper
# The folder with Debian's libraries for the target, and the command that runs the target's programs.
LIBRARIES='' EMULATOR=''
[ $MACHINE = "$(uname -m)" ] || LIBRARIES=/usr/$MACHINE-linux-gnu EMULATOR="qemu-$MACHINE -L /usr/$MACHINE-linux-gnu"
export MACHINE ARCHITECTURE RUST_TARGET GLIBC PROGRAM LIBRARIES EMULATOR
