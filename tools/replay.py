#!/usr/bin/env -S python3 -B
"""Replay exact runs several times, and print how many replays were identical and what they cost."""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

NOBODY = 65534


def cpu_seconds() -> float:
    times = os.times()
    return times.children_user + times.children_system


def replay_as_nobody(schism: Path, bundle: Path) -> subprocess.CompletedProcess[str]:
    """Replay a bundle as another user, with an empty cache."""
    with tempfile.TemporaryDirectory() as home:
        os.chown(home, NOBODY, NOBODY)
        command = [shutil.copy(schism, home), "replay", shutil.copy(bundle, home)]
        environment = {"HOME": home, "PATH": os.defpath}
        return subprocess.run(command, cwd=home, env=environment, user=NOBODY, group=NOBODY, extra_groups=[], capture_output=True, text=True, check=False)


def measure(run: Path, schism: Path, times: int, bundle: Path | None) -> bool:
    """Print a row of the table, and return whether all replays were identical."""
    identical, costs, loads = 0, [], []
    for _ in range(times):
        before = cpu_seconds()
        done = replay_as_nobody(schism, bundle) if bundle else subprocess.run([schism, "replay", run], capture_output=True, text=True, check=False)
        costs.append(cpu_seconds() - before)
        loads.append(os.getloadavg()[0])
        identical += done.returncode == 0
        if done.returncode:
            print(done.stderr, file=sys.stderr)
    result = json.loads((run / "result.json").read_text())
    cost, seconds = statistics.median(costs), sum(stage["took_ms"] for stage in result["harness"]) / 1000
    print(f"| {result['cell']} | {identical}/{times} | {cost:.1f} | {cost / seconds:.2f} | {min(loads):.1f} to {max(loads):.1f} |", flush=True)
    return identical == times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("dirs", nargs="+", type=Path, help="directories with exact runs")
    parser.add_argument("--times", type=int, default=10, help="replays of each run")
    parser.add_argument("--bundle", action="store_true", help="replay from a bundle, as nobody, with an empty cache; needs root")
    parser.add_argument("--schism", type=Path, default=Path(__file__).parent.parent / "target/release/schism", help="the binary to use")
    args = parser.parse_args()
    runs = [record.parent for directory in args.dirs for record in sorted(directory.rglob("exact.json"))]
    if not runs:
        sys.exit("these directories have no exact run")
    print("| cell | identical | CPU s | for each second of the guest | load average |\n|---|---|---|---|---|")
    results = []
    for run in runs:
        with tempfile.TemporaryDirectory() as directory:
            bundle = Path(directory, "bundle") if args.bundle else None
            if bundle:
                subprocess.run([args.schism, "replay", run, "--export", bundle], stdout=sys.stderr, check=True)
            results.append(measure(run, args.schism, args.times, bundle))
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
