# Publishes a release when a tag such as v0.1.0 is pushed. The jobs share the steps of `cargo xtask release-check`.
# Only `build` compiles the shipped binaries, and `publish` refuses them unless every step has passed with their digests.
name: release
on:
  push:
    tags: ["v*"]
  # A rehearsal: everything but `publish`.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: x86_64, runner: ubuntu-24.04, steps: build-x86_64 reproduce}
          # The glibc of Ubuntu's cross compiler gets no security updates.
          - {name: aarch64, runner: ubuntu-24.04-arm, steps: build-aarch64}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.name }}
      - uses: ./.github/actions/release-check
        with:
          name: ${{ matrix.name }}
          steps: ${{ matrix.steps }}
      # An artifact does not keep the permissions of its files.
      - run: tar --create --file "$RUNNER_TEMP/${{ matrix.name }}.tar" dist/candidate
      - uses: actions/upload-artifact@v7
        with:
          name: candidate-${{ matrix.name }}
          path: ${{ runner.temp }}/${{ matrix.name }}.tar
          overwrite: true

  test-debug-builds:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: test, steps: ci-cargo-test ci-test}
          - {name: lint, steps: ci-lint}
          - {name: containers, steps: ci-e2e ci-kubernetes}
          - {name: compat, steps: compat}
          - {name: slow, steps: gate-slow gate-sweeps}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          # `compat` and some tests read the baseline's commit.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.name }}
      - uses: ./.github/actions/release-check
        with:
          name: ${{ matrix.name }}
          steps: ${{ matrix.steps }}

  test-candidate:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: gate, steps: gate-binaries gate-images gate-routine gate-host}
          - {name: kubernetes, steps: kubernetes-1 kubernetes-2}
          - {name: dry-run, steps: dry-run}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          # `cargo install --git` cannot fetch from a shallow clone.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.name }}
      - uses: ./.github/actions/candidate
      # With the Rust image that users get, the dry run builds no stand-in.
      - if: matrix.name == 'dry-run'
        run: |
          sudo apt-get update && sudo apt-get install -y qemu-user-static
          docker pull "$(sed -n 's/^ARG RUST_IMAGE=//p' Dockerfile.build)"
      - uses: ./.github/actions/release-check
        with:
          name: ${{ matrix.name }}
          steps: ${{ matrix.steps }}

  summary:
    if: ${{ !cancelled() }}
    needs: [test-debug-builds, test-candidate]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/candidate
      - run: rustup toolchain install
      - run: cargo xtask release-check --status

  publish:
    if: github.event_name == 'push'
    needs: summary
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
      - uses: actions/checkout@v7
      - uses: sigstore/cosign-installer@v4.1.4
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: ./.github/actions/candidate
      - run: rustup toolchain install
      # Image names must be lower case.
      - run: >-
          cargo xtask release --tag "$GITHUB_REF_NAME" --registry "ghcr.io/${GITHUB_REPOSITORY,,}"
          --source "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
