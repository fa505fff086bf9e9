#!/usr/bin/env python3
"""Times the assessment of a cluster with all events, and compares it with its budgets. Exits 1 if one is missed.

A CLUSTER is a name in examples/defaults, or a directory of files, which has no budget of time.
"""

import argparse
import json
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

DEFAULTS = Path(__file__).resolve().parents[2] / "examples/defaults"
# Seconds until the table, and until the end of the search for changes.
BUDGETS_S = {"etcd": (180, 360), "nats": (480, 1200), "patroni": (480, 1200), "sentinel": (480, 1200), "zookeeper": (480, 1200)}
# What the files of a product do not say.
LAYOUTS = {"nats": ["--system-param", "replicas=3"], "patroni": ["--servers", "3"], "sentinel": ["--servers", "3"]}
BUSY_SHARE_MAX = 0.1
MEMORY_MB_MAX = 300
# The events of the report that 0.5.0 published, and the share of that release's time that they may take.
PUBLISHED_EVENTS = "leader-crash,leader-pause,leader-isolation,leader-restart,partial-partition,rolling-restart,power-loss"
RATIOS_MAX = {"sentinel": 0.3, "patroni": 0.5}
ROW = re.compile(r"[✓✗!?] ")


@dataclass
class Assessment:
    exit_code: int = 0
    table_s: float = 0
    total_s: float = 0
    memory_mb: int = 0
    record: dict = field(default_factory=dict)
    fingerprints: set[str] = field(default_factory=set)

    def runs(self) -> Iterator[dict]:
        for event in self.record["events"]:
            yield from event["runs"]
            for tried in event["changes"] or []:
                yield from tried["runs"]

    def advice(self) -> list[dict]:
        return [change["advice"] for found in self.record.get("change_sets", []) for change in found["changes"]]


def watch_memory(process: subprocess.Popen[str], assessment: Assessment) -> None:
    while process.poll() is None:
        try:
            peak = re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())
        except OSError:
            return
        if peak:
            assessment.memory_mb = int(peak[1]) // 1000
        time.sleep(1)


def assess(schism: str, work: Path, name: str, options: list[str]) -> Assessment:
    """Assesses `work`/files. The results go to `work`/`name`, and the output to a file beside them."""
    assessment = Assessment()
    command = [schism, "assess", "files", "--results", name, *options]
    started = time.monotonic()
    with (
        open(work / f"{name}.log", "w", buffering=1) as log,
        subprocess.Popen(command, cwd=work, stdout=log, stderr=subprocess.PIPE, text=True) as process,
    ):
        threading.Thread(target=watch_memory, args=(process, assessment), daemon=True).start()
        for line in process.stderr or []:
            elapsed_s = time.monotonic() - started
            log.write(f"{elapsed_s:6.0f} {line}")
            if ROW.match(line):
                assessment.table_s = elapsed_s
    assessment.total_s = time.monotonic() - started
    assessment.exit_code = process.returncode
    record = next((work / name).rglob("assessment.json"), None)
    if record is None:
        sys.exit((work / f"{name}.log").read_text())
    assessment.record = json.loads(record.read_text())
    summary = (record.parent / "summary.md").read_text().replace("\\", "")
    assessment.fingerprints = set(re.findall(r"risk:[\w-]+:[\w-]+", summary))
    return assessment


def report(is_met: bool, text: str) -> bool:
    print(f"  {'ok    ' if is_met else 'MISSED'} {text}", flush=True)
    return is_met


def meets_budgets(cluster: str, first: Assessment) -> list[bool]:
    runs = list(first.runs())
    busy = sum(1 for run in runs if run["impact"] and run["impact"]["busy_host"])
    table_s_max, total_s_max = BUDGETS_S.get(cluster, (float("inf"), float("inf")))
    return [
        report(first.exit_code in (0, 1), f"exit code {first.exit_code}; risks: {len(first.fingerprints)}; changes: {len(first.advice())}"),
        report(first.table_s <= table_s_max, f"the table: {first.table_s:.0f} s of {table_s_max}"),
        report(first.total_s <= total_s_max, f"with the changes: {first.total_s:.0f} s of {total_s_max}"),
        report(busy < BUSY_SHARE_MAX * len(runs), f"busy runs: {busy} of {len(runs)}"),
        report(first.memory_mb < MEMORY_MB_MAX, f"the controller: {first.memory_mb} MB of {MEMORY_MB_MAX}"),
    ]


def holds_after_patch(schism: str, work: Path, first: Assessment, options: list[str]) -> list[bool]:
    if not first.advice():
        return []
    # A patch without edits has only its heading.
    if "\n--- " in (work / "changes.patch").read_text():
        subprocess.run(["patch", "-p1", "--quiet", "--input", "changes.patch"], cwd=work, check=True)
    advised = [word for advice in first.advice() for option in advice.get("options", []) for word in shlex.split(option)]
    second = assess(schism, work, "second", options + advised)
    further = [advice["about"] for advice in second.advice()]
    new_risks = sorted(second.fingerprints - first.fingerprints)
    return [
        report(second.exit_code in (0, 1), f"after the patch: exit code {second.exit_code} in {second.total_s:.0f} s"),
        report(not further, f"further changes: {further}"),
        report(not new_risks, f"risks that the first report did not show: {new_risks}"),
    ]


def compare_with(old_schism: str, schism: str, work: Path, cluster: str, options: list[str]) -> list[bool]:
    options = ["--event", PUBLISHED_EVENTS, "--no-remedies", *options]
    old = assess(old_schism, work, "old", options)
    new = assess(schism, work, "new", options)
    ratio = new.total_s / old.total_s
    missing = sorted(old.fingerprints - new.fingerprints)
    return [
        report(ratio <= RATIOS_MAX.get(cluster, 1), f"{new.total_s:.0f} s against {old.total_s:.0f} s: {ratio:.2f}"),
        report(not missing, f"risks of the old release alone: {missing}; of the new one alone: {sorted(new.fingerprints - old.fingerprints)}"),
    ]


def measure(arguments: argparse.Namespace, cluster: str, work: Path) -> list[bool]:
    print(cluster, flush=True)
    shutil.copytree(DEFAULTS / cluster if cluster in BUDGETS_S else cluster, work / "files")
    schism = str(arguments.schism.resolve())
    options = LAYOUTS.get(cluster, []) + shlex.split(arguments.options)
    if arguments.against:
        return compare_with(str(arguments.against.resolve()), schism, work, cluster, options)
    first = assess(schism, work, "first", ["--patch", "changes.patch", *options])
    results = meets_budgets(cluster, first)
    if arguments.again:
        results += holds_after_patch(schism, work, first, options)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("schism", type=Path)
    parser.add_argument("clusters", nargs="*", default=list(BUDGETS_S), metavar="CLUSTER")
    parser.add_argument("--again", action="store_true", help="apply the changes, and expect no further change or risk")
    parser.add_argument("--against", type=Path, metavar="SCHISM", help="compare with 0.5.0 instead, on the events that it published")
    parser.add_argument("--options", default="", help="further options of `schism assess`")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="where the results stay")
    arguments = parser.parse_args()
    results = []
    with tempfile.TemporaryDirectory() as scratch:
        for cluster in arguments.clusters:
            results += measure(arguments, cluster, (arguments.keep or Path(scratch)) / Path(cluster).name)
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
