# Builds and tests the packages and the wheels. A pushed tag gets a draft release. A manual run only uploads the artifact `release`.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions: {}

jobs:
  build:
    runs-on: ubuntu-24.04
    # Two optimized builds, and one of the system tests.
    timeout-minutes: 240
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check the tag against Cargo.toml
        if: github.ref_type == 'tag'
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version."; exit 1; }
      - uses: dtolnay/rust-toolchain@1.100.1
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      # `make target-test` gets glibc 2.28 with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # `make package-test` needs Debian's keys for debootstrap, and PyYAML for the image. The scripts install their other tools.
      - run: sudo scripts/install-packages.sh debian-archive-keyring python3-yaml
      # Runs as root, because the scripts use apt, and the tests start containers.
      - name: Build for x86-64, and test the wheels
        run: |
          sudo env "HOME=$HOME" "PATH=$PATH" make package wheel-test TARGET=x86-64
          # The next `make wheel` deletes these wheels.
          install -D -m 644 -t release python/dist/*.whl
      - name: Build for aarch64
        run: |
          sudo env "HOME=$HOME" "PATH=$PATH" make package wheel TARGET=aarch64
          install -m 644 -t release python/dist/labkeeper_node-*.whl
      - run: sudo env "HOME=$HOME" "PATH=$PATH" make package-test target-test
      # Leaves out the container images, which contain the runner's libc instead of Debian's.
      - name: Collect the packages, and write the checksums
        working-directory: release
        run: |
          cp ../target/package/*.{deb,tar.gz} .
          sha256sum labkeeper* >SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release
          if-no-files-found: error

  # The only job that may write. It runs no code from the repository.
  draft:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Labkeeper ${GITHUB_REF_NAME#v}" \
            --notes "CHANGELOG.md lists the changes." labkeeper* SHA256SUMS
