# Builds and publishes a release when a tag such as v0.1.0 is pushed. Nothing is pushed before CI, `gate`, `compat`
# and a dry run have passed, and the tag must match the version in Cargo.toml. To try it locally without publishing,
# run: cargo xtask release --dry-run
name: release
on:
  push:
    tags: ["v*"]
  # A rehearsal: everything but `publish`.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    uses: ./.github/workflows/check.yml

  images:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        working-directory: images
        run: echo "names=$(jq -cn '$ARGS.positional' --args -- *)" >> "$GITHUB_OUTPUT"

  gate:
    needs: images
    strategy:
      fail-fast: false
      matrix:
        image: ${{ fromJSON(needs.images.outputs.names) }}
        task: [gate, compat]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      IMAGE: ${{ matrix.image }}
    steps:
      - uses: actions/checkout@v4
        with:
          # `compat` builds released commits.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.task }}
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" cargo xtask ${{ matrix.task }} "$IMAGE"
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo

  dry-run:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
        with:
          cache: dry-run
      - run: rustup target add aarch64-unknown-linux-gnu
      - run: sudo apt-get update && sudo apt-get install -y gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user-static
      # The dry run then compiles in the Rust image that users get, and builds no stand-in.
      - run: docker pull "$(sed -n 's/^ARG RUST_IMAGE=//p' Dockerfile.build)"
      # The tests install packages and start a second Docker engine, so they need root.
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" cargo xtask release --dry-run ${TAG:+--tag "$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo

  publish:
    if: github.event_name == 'push'
    needs: [check, gate, dry-run]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      # For the release with its files, the images, and signatures in the name of this workflow.
      contents: write
      packages: write
      id-token: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
      - uses: sigstore/cosign-installer@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: rustup toolchain install && rustup target add aarch64-unknown-linux-gnu
      - run: sudo apt-get update && sudo apt-get install -y gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      # Image names must be lower case.
      - run: >-
          cargo xtask release --tag "$GITHUB_REF_NAME" --registry "ghcr.io/${GITHUB_REPOSITORY,,}"
          --source "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
