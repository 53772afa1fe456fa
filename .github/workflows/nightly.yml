# Runs the checks that are too long for each change, or whose result can change without a commit.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  images:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        working-directory: images
        run: echo "names=$(jq -cn '$ARGS.positional' --args -- *)" >> "$GITHUB_OUTPUT"

  soak:
    needs: images
    strategy:
      fail-fast: false
      matrix:
        image: ${{ fromJSON(needs.images.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      IMAGE: ${{ matrix.image }}
    steps:
      - uses: actions/checkout@v7
        with:
          # `compat` reads the baseline's commit.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: soak
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" cargo xtask soak "$IMAGE"
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo

  kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with:
          cache: containers
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" cargo xtask kubernetes --require-node
      - run: >-
          sudo --preserve-env=CI,HOME env "PATH=$PATH" CLUSTER_IP_VERSION=6 cargo xtask kubernetes --require-node recipes:: components:: helm::
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo

  fresh:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with:
          cache: fresh
      # mmdebstrap needs the keys of Debian 13, which are newer than the runner's package of them.
      - name: Install Debian's archive keys
        run: |
          sudo apt-get update && sudo apt-get install -y debian-archive-keyring
          docker run --rm debian:13 cat /usr/share/keyrings/debian-archive-keyring.gpg > "$RUNNER_TEMP/debian.gpg"
          sudo cp "$RUNNER_TEMP/debian.gpg" /usr/share/keyrings/debian-archive-keyring.gpg
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" cargo xtask fresh
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install
      # The version is not pinned, because an old one may be unable to read new advisories.
      - run: cargo install --locked cargo-deny
      - run: cargo deny --workspace check advisories

  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install
      - run: cargo xtask fuzz --seconds 300
        env:
          CARGO_PROFILE_DEV_OPT_LEVEL: 1
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-results
          path: target/fuzz/results

  aarch64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install
      # The release builds its aarch64 binaries on this runner too.
      - run: cargo xtask dist --profile quick
