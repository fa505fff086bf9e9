# Runs the @KIND@ @NAME@ nightly in @SHARDS@ shards. Save this file in .github/workflows/.
#
# Set the repository variable SCHISM_URL to the URL of a release's archive, unless `schism` is on the
# runners' PATH. The steps are tested on Debian, but were never run on GitHub.
name: "@JOB@"

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  shard:
    # Later images lack conda, from which `schism install` gets some releases.
    runs-on: ubuntu-24.04
    strategy:
      # A violation in one shard must not cancel the others.
      fail-fast: false
      matrix:
        shard: [@NUMBERS@]
    steps:
      - uses: actions/checkout@v6
      - name: Install schism
        env:
          SCHISM_URL: ${{ vars.SCHISM_URL }}
        run: |
          command -v schism && exit
          curl -fsSL --output "$RUNNER_TEMP/schism.tar.gz" "${SCHISM_URL:?set this repository variable to the URL of a schism archive}"
          sudo tar -xzf "$RUNNER_TEMP/schism.tar.gz" -C /usr/local/bin --strip-components=1 --wildcards --no-wildcards-match-slash '*/schism'
      - name: Install the servers
        run: |
          @SOFTWARE@
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run the shard; retry only harness failures
        env:
          SUITE: @SUITE_YAML@
          SHARD: ${{ matrix.shard }}/@SHARDS@
          # Only encrypted values need this secret: see `schism docs sharing`.
          SCHISM_KEY: ${{ secrets.SCHISM_KEY }}
        run: |
          for _ in 1 2 3; do
            code=0
            schism @COMMAND@ "$SUITE"@OPTIONS@ --shard "$SHARD" --run-id "$GITHUB_RUN_ID" --results shards || code=$?
            [ "$code" = 4 ] || break
          done
          exit "$code"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: shard-${{ matrix.shard }}-${{ github.run_attempt }}
          path: |
            shards
            !shards/*/latest

  merge:
    needs: shard
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    steps:
      - name: Install schism
        env:
          SCHISM_URL: ${{ vars.SCHISM_URL }}
        run: |
          command -v schism && exit
          curl -fsSL --output "$RUNNER_TEMP/schism.tar.gz" "${SCHISM_URL:?set this repository variable to the URL of a schism archive}"
          sudo tar -xzf "$RUNNER_TEMP/schism.tar.gz" -C /usr/local/bin --strip-components=1 --wildcards --no-wildcards-match-slash '*/schism'
      - name: Restore the earlier nights, with which this one is compared
        uses: actions/cache/restore@v6
        with:
          path: results
          key: @CACHE@/${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: @CACHE@/
      - uses: actions/download-artifact@v8
        with:
          pattern: shard-*
          path: shards
      - name: Merge the shards
        run: |
          code=0
          schism merge shards --run-id "$GITHUB_RUN_ID" --results results || code=$?
          cat results/*/latest/summary.md >> "$GITHUB_STEP_SUMMARY" || true
          schism prune results --keep 14 --all-kinds || true
          exit "$code"
      - uses: actions/cache/save@v6
        if: always()
        with:
          path: results
          key: @CACHE@/${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: night
          overwrite: true
          path: |
            results
            !results/*/latest
