#!/usr/bin/env bash
# Runs a command as on a noisy CI host: beside eight busy loops, and paused for 200 ms every 10 s.
# It needs root and writable control groups.
#
#     tests/with-noise.sh target/debug/matrix --sample
set -euo pipefail

if [ -e /sys/fs/cgroup/cgroup.procs ]; then
    group=/sys/fs/cgroup/schism-noise-$$ file=cgroup.freeze paused=1 running=0
else
    group=/sys/fs/cgroup/freezer/schism-noise-$$ file=freezer.state paused=FROZEN running=THAWED
fi
mkdir "$group"
noise=()
trap 'kill "${noise[@]}"; echo "$running" >"$group/$file"; rmdir "$group" || true' EXIT

for _ in {1..8}; do
    while :; do :; done &
    noise+=($!)
done
while sleep 9.8; do
    echo "$paused" >"$group/$file"
    sleep 0.2
    echo "$running" >"$group/$file"
done >/dev/null 2>&1 &
noise+=($!)

(echo "$BASHPID" >"$group/cgroup.procs" && exec "$@")
