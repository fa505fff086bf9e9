#!/usr/bin/env python3
"""Repeats `schism sweep` with default settings, and reports its time and its findings.

Exits 1 if a sweep is over its budget, if a correct lock has a finding or stays undecided, or if a
buggy one has no finding in more than a tenth of its sweeps. Installation is not timed.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

BUDGET_S = 120
JVM_BUDGET_S = 300
JVM_LIBRARIES = ("curator", "fabric8", "hazelcast", "redisson", "shedlock", "spring")
PASSED, VIOLATION = 0, 1


def arguments_of(target: str) -> list[str]:
    """The arguments for a target such as `kazoo,patch=all`."""
    system, *params = target.split(",")
    return [system, *(word for param in params for word in ("--system-param", param))]


def sweep(schism: str, target: str, results: Path) -> tuple[int, float]:
    """Runs and prints one sweep, and returns its exit code and its duration in seconds."""
    directory = Path(tempfile.mkdtemp(dir=results))
    start = time.perf_counter()
    with (directory / "output.txt").open("w") as output:
        command = [schism, "sweep", *arguments_of(target), "--results", str(directory)]
        code = subprocess.run(command, stdout=output, stderr=subprocess.STDOUT, check=False).returncode
    seconds = time.perf_counter() - start
    records = directory.glob("*/latest/sweep.json")
    cases = [case for record in records for case in json.loads(record.read_text())["cases"]]
    statuses = [run["status"] for case in cases for run in case["runs"]]
    violations = [status["violated"] for status in statuses if isinstance(status, dict) and "violated" in status]
    found = ", ".join(sorted({violation["fingerprint"] for violation in violations})) or "no finding"
    print(f"{target}: exit {code}, {len(cases)} cases, {seconds:.0f} s, {found}; see {directory}", flush=True)
    return code, seconds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="+", metavar="SYSTEM[,NAME=VALUE...]")
    parser.add_argument("--buggy", action="store_true", help="expect findings, instead of none")
    parser.add_argument("--runs", type=int, default=1, help="sweeps of each target")
    parser.add_argument("--schism", default="target/release/schism")
    parser.add_argument("--results", type=Path, default=Path("target/sweeps"))
    options = parser.parse_args()
    options.results.mkdir(parents=True, exist_ok=True)
    failures = []
    for target in options.targets:
        subprocess.run([options.schism, "install", *arguments_of(target)], check=True, stdout=subprocess.DEVNULL)
        sweeps = [sweep(options.schism, target, options.results) for _ in range(options.runs)]
        expected, tolerated = (VIOLATION, options.runs // 10) if options.buggy else (PASSED, 0)
        wrong = sum(code != expected for code, _ in sweeps)
        if wrong > tolerated:
            failures.append(f"{target}: {wrong} of {options.runs} sweeps did not exit {expected}")
        budget = JVM_BUDGET_S if target.startswith(JVM_LIBRARIES) else BUDGET_S
        if max(seconds for _, seconds in sweeps) > budget:
            failures.append(f"{target}: a sweep took longer than {budget} s")
    for failure in failures:
        print(f"FAILED: {failure}")
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())
