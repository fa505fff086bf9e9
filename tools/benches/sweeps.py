#!/usr/bin/env python3
"""Repeats `schism sweep`, and reports its time and its findings.

Exits 1 if a sweep is over its budget, if a correct lock has a finding or stays undecided, or if a
buggy one lacks its finding in more than a tenth of its sweeps. Installation is not timed.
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
NARROWING_FLAGS = ("variant", "script", "fault", "jobs")


def arguments_of(target: str) -> list[str]:
    """The arguments for a target such as `kazoo,patch=all`."""
    system, *params = target.split(",")
    return [system, *(word for param in params for word in ("--system-param", param))]


def sweep(target: str, options: argparse.Namespace) -> tuple[bool, float]:
    """Runs and prints one sweep, and returns whether it ended as expected, and its duration in seconds."""
    directory = Path(tempfile.mkdtemp(dir=options.results))
    narrowing = [f"--{flag}={value}" for flag in NARROWING_FLAGS for value in getattr(options, flag)]
    start = time.perf_counter()
    with (directory / "output.txt").open("w") as output:
        command = [options.schism, "sweep", *arguments_of(target), *narrowing, "--results", str(directory)]
        code = subprocess.run(command, stdout=output, stderr=subprocess.STDOUT, check=False).returncode
    seconds = time.perf_counter() - start
    records = directory.glob("*/latest/sweep.json")
    cases = [case for record in records for case in json.loads(record.read_text())["cases"]]
    statuses = [run["status"] for case in cases for run in case["runs"]]
    violations = [status["violated"] for status in statuses if isinstance(status, dict) and "violated" in status]
    fingerprints = {violation["fingerprint"] for violation in violations}
    found = ", ".join(sorted(fingerprints)) or "no finding"
    print(f"{target}: exit {code}, {len(cases)} cases, {seconds:.0f} s, {found}; see {directory}", flush=True)
    return (options.finds in fingerprints if options.finds else code == 0), seconds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="+", metavar="SYSTEM[,NAME=VALUE...]")
    parser.add_argument("--finds", metavar="FINGERPRINT", help="expect this violation, instead of a pass")
    for flag in NARROWING_FLAGS:
        parser.add_argument(f"--{flag}", action="append", default=[], help="as in `schism sweep`")
    parser.add_argument("--runs", type=int, default=1, help="sweeps of each target")
    parser.add_argument("--schism", default="target/release/schism")
    parser.add_argument("--results", type=Path, default=Path("target/sweeps"))
    options = parser.parse_args()
    options.results.mkdir(parents=True, exist_ok=True)
    failures = []
    for target in options.targets:
        # A system such as conclave has nothing to install, and a sweep reports a failed installation.
        subprocess.run([options.schism, "install", *arguments_of(target)], check=False, capture_output=True)
        sweeps = [sweep(target, options) for _ in range(options.runs)]
        wrong = sum(not is_expected for is_expected, _ in sweeps)
        if wrong > (options.runs // 10 if options.finds else 0):
            expected = f"find {options.finds}" if options.finds else "pass"
            failures.append(f"{target}: {wrong} of {options.runs} sweeps did not {expected}")
        budget = JVM_BUDGET_S if target.startswith(JVM_LIBRARIES) else BUDGET_S
        if max(seconds for _, seconds in sweeps) > budget:
            failures.append(f"{target}: a sweep took longer than {budget} s")
    for failure in failures:
        print(f"FAILED: {failure}")
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())
