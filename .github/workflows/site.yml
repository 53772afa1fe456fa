# Publishes the manual with GitHub Pages. In the settings of the repository, the source of Pages must be GitHub Actions.
name: site
on:
  push:
    branches: [main]
  workflow_dispatch:
  workflow_run:
    workflows: [release]
    types: [completed]

permissions:
  contents: read

concurrency: site

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      # Installs the toolchain that rust-toolchain.toml names.
      - run: rustup toolchain install
      - name: Name the registry if this version is released
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          if gh release view "v$version" > /dev/null; then
            echo "PUBLISHED_REGISTRY=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_ENV"
          fi
      - run: cargo xtask site
      - uses: actions/upload-pages-artifact@v5
        with: {path: target/site}

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v5
