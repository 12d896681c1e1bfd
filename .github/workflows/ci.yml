# The jobs run only make targets and .ci/run, so a failure can be reproduced on a developer's machine.
name: ci
on:
  push:
    branches: [main]
  pull_request:
  # Each night, and on request, the job `test` runs `make test-all`.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # Twice the time of a cold `make test-all` on a slow host, plus the builds of nextest and of the released versions.
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          # `make released` needs the commits of the releases.
          fetch-depth: 0
      - uses: dtolnay/rust-toolchain@1.100.1
        with:
          components: rustfmt, clippy
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/cache@v4
        with:
          path: target/released
          key: released-${{ hashFiles('scripts/build-released.sh') }}
      - run: make released
      # Runs as root, because the power-cut test mounts its own disk.
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: sudo env "HOME=$HOME" "PATH=$PATH" .ci/run
      - name: make test-all
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: sudo env "HOME=$HOME" "PATH=$PATH" .ci/run all

  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: dtolnay/rust-toolchain@1.100.1
      - run: make deny
      - run: make advisories
