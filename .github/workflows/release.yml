# Builds the archive of `./release` for a tag, and attaches it to a draft release, which the owner then publishes.
name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: write
env:
  RUSTUP_TOOLCHAIN: 1.100.1
jobs:
  archive:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The archive links Debian's static libraries, and is tried in a user namespace.
      - name: Build in Debian 12
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          docker run --rm --interactive --privileged --volume "$PWD:/schism" --workdir /schism \
            --env RUSTUP_TOOLCHAIN "rust:$RUSTUP_TOOLCHAIN-bookworm" bash -eo pipefail <<'END'
          git config --global --add safe.directory /schism
          ./release </dev/null
          END
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md in the archive." \
            target/released/*.tar.gz target/released/SHA256SUMS
