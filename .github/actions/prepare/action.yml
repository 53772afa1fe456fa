name: prepare
description: Prepares the runner for tests that run as root.
inputs:
  cache:
    description: Name of the cache of compiled dependencies. Jobs that build the same things share one.
    required: true
runs:
  using: composite
  steps:
    # A runner promises 14 GB, which the builds and the images exceed.
    - run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
      shell: bash
    # Some tests start the binaries as another user or in a user namespace, and so cannot enter a private directory.
    - run: chmod o+x "$HOME"
      shell: bash
    # The Kubernetes node needs this module, which newer versions of Docker do not load.
    - run: sudo modprobe br_netfilter
      shell: bash
    # The tests would download Debian's package of this library, whose keys the runner's apt does not trust.
    - if: runner.arch == 'X64'
      run: sudo gem install dalli --version '~> 3.2.8' --no-document
      shell: bash
    # Installs the toolchain that rust-toolchain.toml names.
    - run: rustup toolchain install
      shell: bash
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
    # Provides Kubernetes, Helm, Compose and cargo-nextest.
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
