#!/usr/bin/env python3
"""Regenerate the reports in results/published.

In `fenced`, every cell runs once. A cell without a violation is repeated until it has 5 passes and, if it tests
a lock, 20 handovers. `defaults` and `twice` are assessments. All runs are published, inconclusive ones included.
Each report's `about.toml` interprets its results, so revise it afterwards.

Needs the packages that `./test all` installs, and Maven, Go, npm, pip and micromamba.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
FENCED_PARTS = ("consul", "kubernetes", "libraries", "applications", "shedlock")
FENCED_SUITES = ["fenced", *(f"track-record/fenced-{part}" for part in FENCED_PARTS)]
# The directory of each product in examples/defaults, and the arguments of its assessment.
DEFAULTS = {
    "etcd": "etcd.env --server-version 3.5.30",
    "nats": "nats.conf --server-version 2.15.1 --system-param replicas=3",
    "patroni": "patroni.yml show-config.yml --servers 3",
    "sentinel": "redis.conf sentinel.conf --servers 3",
    "zookeeper": "zoo.cfg",
}
FRAMEWORKS = ["bee-queue", "bullmq", "celery", "curator", "dramatiq", "etcd-election", "jobrunr", "river", "rq", "taskiq"]
FRAMEWORK_EVENTS = "app-crash,app-pause,app-restart,outage,shutdown"
PASSES_MIN = 5
HANDOVERS_MIN = 20
RUNS_MAX = 25

Result = dict[str, Any]


def runs_needed(results: list[Result]) -> int:
    """How many more runs a cell needs before a pass can be published."""
    properties = [checked for result in results for checked in result["properties"]]
    if len(results) >= RUNS_MAX or any(p["asserted"] and p["verdict"] == "invalid" for p in properties):
        return 0
    passes = [result for result in results if result["outcome"] == "passed"]
    counts = [count for result in passes for count in result["coverage"]["counts"]]
    handovers = sum(count["number"] for count in counts if count["name"] == "handovers")
    needs_handovers = results[0]["workload"] in ("lock", "leader", "observed") and handovers < HANDOVERS_MIN
    return max(PASSES_MIN - len(passes), int(needs_handovers))


def run_suite(schism: Path, suite: str, results: Path, jobs: int) -> list[Path]:
    """Runs a suite until no cell needs more runs, and returns the directories of its suite runs."""
    spec = ROOT / "suites" / f"{suite}.toml"
    subprocess.check_call([schism, "install", spec])

    def run(*options: str) -> None:
        code = subprocess.call([schism, "run", spec, "--results", results, "--jobs", str(jobs), *options])
        if code not in (0, 1, 3, 4):
            sys.exit(code)

    kept = results / Path(suite).name
    if not kept.exists():
        run()
    for _ in range(RUNS_MAX):
        cells = defaultdict(list)
        for path in kept.glob("2*/**/result.json"):
            result = json.loads(path.read_text())
            cells[result["cell"]].append(result)
        needed = {cell: count for cell, done in cells.items() if (count := runs_needed(done))}
        if not needed:
            break
        run(f"--repeat={min(needed.values())}", *(f"--cell={cell}" for cell in needed))
    return sorted(kept.glob("2*"))


def assess(command: list[str | Path], results: Path, cwd: Path, variables: dict[str, str]) -> Path:
    """Runs or continues one assessment, and returns its directory."""
    resume = ["--resume"] if results.exists() else []
    code = subprocess.call([*command, "--results", results, *resume], cwd=cwd, env=os.environ | variables)
    if code not in (0, 1, 3):
        sys.exit(code)
    return next(results.glob("assess-*/latest"))


def fenced(schism: Path, results: Path, jobs: int) -> list[Path]:
    return [path for suite in FENCED_SUITES for path in run_suite(schism, suite, results, jobs)]


def defaults(schism: Path, results: Path, _jobs: int) -> list[Path]:
    for version in ("etcd@3.5.30", "nats@2.15.1"):
        subprocess.check_call([schism, "install", version])
    return [
        assess([schism, "assess", *arguments.split()], results / product, ROOT / "examples/defaults" / product, {})
        for product, arguments in DEFAULTS.items()
    ]


def twice(schism: Path, results: Path, _jobs: int) -> list[Path]:
    script = ROOT / "examples/frameworks/assess.sh"
    path = f"{schism.parent}{os.pathsep}{os.environ['PATH']}"
    return [
        assess([script, name, "--event", FRAMEWORK_EVENTS], results / f"{name}{fixed}", ROOT, {"PATH": path, "FIXED": fixed})
        for name in FRAMEWORKS
        for fixed in ("", "1")
    ]


REPORTS: dict[str, Callable[[Path, Path, int], list[Path]]] = {"fenced": fenced, "defaults": defaults, "twice": twice}


def publish(schism: Path, dirs: list[Path], out: Path) -> None:
    subprocess.check_call([schism, "publish", *dirs, "--out", out])
    subprocess.check_call([schism, "verify", out])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("reports", nargs="*", default=list(REPORTS), help=", ".join(REPORTS))
    parser.add_argument("--schism", type=Path, help="the binary to use; by default it is built")
    parser.add_argument("--results", type=Path, help="where runs are kept; runs already there count")
    parser.add_argument("--jobs", type=int, default=4, help="how many cells of `fenced` run at once")
    args = parser.parse_args()
    if unknown := set(args.reports) - set(REPORTS):
        parser.error(f"unknown report {min(unknown)}; choose from {', '.join(REPORTS)}")
    if not args.schism:
        subprocess.check_call(["cargo", "build"], cwd=ROOT)
    schism = args.schism or ROOT / "target/debug/schism"
    results = args.results or Path(tempfile.mkdtemp(prefix="schism-published-"))
    for report in args.reports:
        dirs = REPORTS[report](schism.resolve(), results.resolve(), args.jobs)
        publish(schism, dirs, ROOT / "results/published" / report)


if __name__ == "__main__":
    main()
