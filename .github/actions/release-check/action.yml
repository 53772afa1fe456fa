name: release-check
description: Runs steps of `cargo xtask release-check` as root, and uploads their record.
inputs:
  name:
    description: Name of the record, which no other job of the workflow has.
    required: true
  steps:
    description: Names of the steps, separated by spaces.
    required: true
runs:
  using: composite
  steps:
    - run: sudo --preserve-env=HOME env "PATH=$PATH" cargo xtask release-check --record "$RECORD" ${{ inputs.steps }}
      shell: bash
      env:
        RECORD: ${{ runner.temp }}/${{ inputs.name }}.record
    - uses: actions/upload-artifact@v7
      with:
        name: record-${{ inputs.name }}
        path: ${{ runner.temp }}/${{ inputs.name }}.record
        if-no-files-found: error
        overwrite: true
    - name: Let the cache read what root has built
      run: sudo chown -R "$USER" target ~/.cargo
      shell: bash
