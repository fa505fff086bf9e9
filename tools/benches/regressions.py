#!/usr/bin/env python3
"""Measures how reliably nightly runs mark a failover of etcd that is three times slower.

A night is three parallel runs of `kill:leader`. The unchanged nights form one series, and are counted
after the first five. Each slow night follows copies of five consecutive nights of that series, so the
defaults need 105 runs. Exits 1 if under 90 % of the slow nights or over 5 % of the unchanged ones are
marked, and 3 if the host was too busy to tell. With --assess, a night is an assessment of three events instead.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

# The fault outlasts a slow election without a split vote, and has the same length in all nights.
SUITE = """name = "failover"

[[cell]]
id = "etcd"
system = "etcd"
workload = "register"
workload-params.rate = 30
probe = {probe}
time-limit = "11s"
faults = [{{ fault = "kill", target = "leader", at = "1s", for = "8s" }}]
"""
EVENTS = "leader-crash,leader-pause,leader-isolation"


@dataclass
class Night:
    directory: Path
    is_marked: bool
    is_busy: bool


def run_night(options: argparse.Namespace, suite: Path, results: Path, timeout: str) -> Night:
    """Runs and prints one night with this election timeout."""
    command = [options.schism, "run", str(suite), "--repeat=3", f"--jobs={options.jobs}", f"--results={results}"]
    if options.assess:
        command = [options.schism, "assess", "etcd", f"--event={EVENTS}", "--no-remedies", f"--results={results}", f"--jobs={options.jobs}"]
    command.append(f"--system-param=election-timeout={timeout}")
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode not in (0, 1, 3):
        sys.exit(f"schism exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    directory = next(results.glob("*/latest")).resolve()
    summary = json.loads((directory / "summary.json").read_text())
    impacts = summary["cells"][-1].get("impact")
    if not impacts:
        sys.exit(f"no impact was measured; see {directory}")
    impact = impacts[0]
    marks = [mark["figure"] for mark in summary.get("regressions", []) if not mark["busy_host"]]
    print(
        f"timeout {timeout}: {summary['verdict']}, new leader {impact['new_leader_ms']}, "
        f"{impact['busy_samples']} busy, marked: {', '.join(marks) or 'nothing'}",
        flush=True,
    )
    return Night(directory, bool(marks), impact["busy_samples"] == impact["samples"])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--normal", type=int, default=5, help="nights before the first one that is counted")
    parser.add_argument("--unchanged", type=int, default=20)
    parser.add_argument("--slow", type=int, default=10)
    parser.add_argument("--probe", action="store_true", help="measure outages with probe writes")
    parser.add_argument("--assess", action="store_true", help="run assessments instead of a suite")
    parser.add_argument("--jobs", type=int, default=3)
    parser.add_argument("--schism", default="target/release/schism")
    parser.add_argument("--results", type=Path, default=Path("target/regressions"))
    options = parser.parse_args()
    options.results.mkdir(parents=True, exist_ok=True)
    work = Path(tempfile.mkdtemp(dir=options.results))
    suite = work / "suite.toml"
    suite.write_text(SUITE.format(probe=json.dumps(options.probe)))
    series = [run_night(options, suite, work / "unchanged", "1s") for _ in range(options.normal + options.unchanged)]
    slow = []
    for number in range(options.slow):
        results = work / f"slow-{number + 1}"
        first = number * options.unchanged // options.slow
        for night in series[first : first + options.normal]:
            copy = results / night.directory.parent.name / night.directory.name
            shutil.copytree(night.directory, copy, ignore=shutil.ignore_patterns("nodes", "regressions.json"))
        slow.append(run_night(options, suite, results, "3s"))
    found = sum(night.is_marked for night in slow)
    wrong = sum(night.is_marked for night in series[options.normal :])
    print(f"marked: {found} of {options.slow} slow nights, {wrong} of {options.unchanged} unchanged nights; see {work}")
    if busy := sum(night.is_busy for night in series + slow):
        print(f"INCONCLUSIVE: the host was busy in all runs of {busy} of the nights; use an idle host, or fewer --jobs")
        return 3
    return int(found * 10 < options.slow * 9 or wrong * 20 > options.unchanged)


if __name__ == "__main__":
    sys.exit(main())
