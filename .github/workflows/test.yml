name: test
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
permissions:
  contents: read
env:
  # A new release of Rust may add lints, which are errors here.
  RUSTUP_TOOLCHAIN: 1.100.1
  MICROMAMBA: https://conda.anaconda.org/conda-forge/linux-64/micromamba-2.9.0-0.tar.bz2
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        # Together, the checks of tests/checks.toml would exceed the time limit of a job.
        arguments: >-
          ${{ fromJSON(github.event_name != 'schedule' && '["all", "nightly advisories"]' || '[
            "nightly --shard 1/5", "nightly --shard 2/5", "nightly --shard 3/5", "nightly --shard 4/5", "nightly --shard 5/5"
          ]') }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Allow unprivileged user namespaces, and load the modules that the tests use
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo modprobe --all br_netfilter fuse
      # `./test` installs Debian 12 packages, and its nodes need namespaces and control groups.
      - name: Test in Debian 12
        env:
          ARGUMENTS: ${{ matrix.arguments }}
        run: |
          docker run --rm --interactive --privileged --init --cgroupns host --volume "$PWD:/schism" --workdir /schism \
            --volume /tmp --volume /var/lib/docker --env RUSTUP_TOOLCHAIN --env MICROMAMBA --env ARGUMENTS \
            "rust:$RUSTUP_TOOLCHAIN-bookworm" bash -eo pipefail <<'END'
          git config --global --add safe.directory /schism
          rustup component add clippy rustfmt
          curl -fsSL "$MICROMAMBA" | tar -xj -C /usr/local bin/micromamba
          micromamba create --quiet --yes --prefix /opt/toolchains --override-channels --channel conda-forge \
            go-nocgo=1.27 maven=3.10 nodejs=26 openjdk=25 python=3.15
          ln -s /opt/toolchains/bin/{go,gofmt,jar,java,javac,mvn,node,npm,python3} /usr/local/bin
          ./test $ARGUMENTS </dev/null || { [ $? = 3 ] && echo "::warning::Some checks were left out; the end of the log names them"; }
          END
