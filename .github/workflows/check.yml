# Runs CI for each change. `cargo xtask` does all the work, so you can run the same checks locally.
name: check
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  # Together, these jobs are `.ci/run`.
  ci:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {cache: test, run: cargo test && cargo xtask test --remaining}
          - {cache: lint, run: cargo xtask lint}
          - {cache: containers, run: cargo xtask e2e && cargo xtask kubernetes --short --require-node}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          # Some tests read the baseline's manual.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.cache }}
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" sh -ec '${{ matrix.run }}'
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo
