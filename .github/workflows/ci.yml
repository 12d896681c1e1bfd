# The jobs run only make targets and .ci/run, so a failure can be reproduced on a developer's machine.
name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # Twice the time of a cold run on a slow host, plus the builds of nextest and of the released versions.
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v4
        with:
          # `make released` needs the commits of the releases.
          fetch-depth: 0
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          components: rustfmt, clippy
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: actions/cache@v4
        with:
          path: target/released
          key: released-${{ hashFiles('scripts/build-released.sh') }}
      - run: make released
      # Runs as root, because the power-cut test mounts its own disk.
      - run: sudo env "HOME=$HOME" "PATH=$PATH" .ci/run

  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: dtolnay/rust-toolchain@1.95.0
      - run: make deny
      - run: make advisories
