name: candidate
description: Puts the binaries that this workflow run has built into dist/candidate/, and its records into dist/release-check.txt.
runs:
  using: composite
  steps:
    - uses: actions/download-artifact@v8
      with:
        path: ${{ runner.temp }}/artifacts
        merge-multiple: true
    - run: |
        for archive in "$RUNNER_TEMP"/artifacts/*.tar; do tar --extract --preserve-permissions --file "$archive"; done
        cat "$RUNNER_TEMP"/artifacts/*.record > dist/release-check.txt
      shell: bash
