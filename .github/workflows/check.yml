# Runs CI for each change. `cargo xtask` does all the work, so you can run the same checks locally.
name: check
on:
  push:
    branches: [main]
  pull_request:
  # The `release` workflow calls this one before it publishes anything.
  workflow_call:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      # Installs the toolchain that rust-toolchain.toml names.
      - run: rustup toolchain install
      # Provides the versions of Compose with which a test loads the recipes.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" .ci/run
