# Runs the @KIND@ @NAME@ nightly in @SHARDS@ shards. Save this file in .github/workflows/.
#
# Validated against the workflow schema, but never run. `schism` must be on the runners' PATH:
# install it at the marked steps.
name: "@JOB@"

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  shard:
    runs-on: ubuntu-latest
    strategy:
      # A violation in one shard must not cancel the others.
      fail-fast: false
      matrix:
        shard: [@NUMBERS@]
    steps:
      - uses: actions/checkout@v4
      # Install schism here.
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run the shard; retry only harness failures
        env:
          SUITE: @SUITE_YAML@
          SHARD: ${{ matrix.shard }}/@SHARDS@
        run: |
          for _ in 1 2 3; do
            code=0
            schism @COMMAND@ "$SUITE"@OPTIONS@ --shard "$SHARD" --run-id "$GITHUB_RUN_ID" --results shards || code=$?
            [ "$code" = 4 ] || break
          done
          exit "$code"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: shard-${{ matrix.shard }}-${{ github.run_attempt }}
          path: |
            shards
            !shards/*/latest

  merge:
    needs: shard
    if: ${{ !cancelled() }}
    runs-on: ubuntu-latest
    steps:
      # Install schism here, too.
      - uses: actions/download-artifact@v4
        with:
          pattern: shard-*
          path: shards
      - name: Merge the shards
        run: |
          code=0
          schism merge shards --run-id "$GITHUB_RUN_ID" --results results || code=$?
          cat results/*/latest/summary.md >> "$GITHUB_STEP_SUMMARY" || true
          exit "$code"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: night
          overwrite: true
          path: |
            results
            !results/*/latest
