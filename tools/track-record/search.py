#!/usr/bin/env -S python3 -B
"""Measure how long `schism explore` takes to find known bugs. Needs Python 3.11 and an idle host.

Each search of searches.toml stops at its first finding. That counts only if its plan passes on the control."""

import argparse
import json
import re
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from rows import HERE, ROOT, read


@dataclass
class Search:
    """An entry of searches.toml, which describes the keys."""

    name: str
    system: str
    seconds: int
    options: str
    control: dict[str, str]

    def control_of(self, suite: str) -> str:
        for old, new in self.control.items():
            suite, count = re.subn(old, new, suite)
            if not count:
                sys.exit(f"{self.name}: the plan has no `{old}` to replace")
        return suite


def load() -> list[Search]:
    searches = []
    for group, table in read(HERE / "searches.toml").items():
        for bug, own in table.pop("bugs").items():
            entry = json.loads(json.dumps(table | own).replace("BUG", bug))
            searches.append(Search(f"{group}/{bug}", **entry))
    return searches


def measure(search: Search, schism: str, results: Path) -> float | None:
    """The seconds until the search ended with a finding whose plan passes on the control."""
    results = Path(tempfile.mkdtemp(prefix=search.name.replace("/", "-") + "-", dir=results))
    command = [schism, "explore", search.system, *search.options.split(), "--within", f"{search.seconds}s"]
    started = time.monotonic()
    with (results / "explore.log").open("w") as log:
        code = subprocess.call([*command, "--fail-fast", "--results", results], cwd=ROOT, stdout=log, stderr=log)
        seconds = time.monotonic() - started
        if code != 1:
            print(f"{search.name}: missed, exit {code}; see {log.name}", file=sys.stderr)
            return None
        directory = next(results.glob("explore-*/latest"))
        (control := results / "control.toml").write_text(search.control_of((directory / "findings.toml").read_text()))
        finding = json.loads((directory / "search.json").read_text())["findings"][0]
        cell = ["--cell", f"finding-{finding['number']}", "--results", results / "control"]
        code = subprocess.call([schism, "run", control, *cell], stdout=log, stderr=log)
    found = f"{finding['anomaly']['fingerprint']} in trial {finding['origin']} after {seconds:.0f} s"
    print(f"{search.name}: {found}; the control exits {code}", file=sys.stderr)
    return seconds if code == 0 else None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="searches or groups, such as raftkv/nosync or conclave; by default all")
    parser.add_argument("--runs", type=int, default=3, help="searches for each bug")
    parser.add_argument("--schism", default=str(ROOT / "target/release/schism"), help="the binary to use")
    parser.add_argument("--results", type=Path, default=ROOT / "results/track-record-runs", help="where runs are kept")
    args = parser.parse_args()
    searches = [one for one in load() if not args.names or {one.name, one.name.split("/")[0]} & set(args.names)]
    if not searches:
        sys.exit(f"no search is named {', '.join(args.names)}; see searches.toml")
    args.results.mkdir(parents=True, exist_ok=True)
    print("| bug | found | median time |\n|---|---|---|")
    for search in searches:
        if "/" in search.system:
            subprocess.check_call([args.schism, "install", search.system], cwd=ROOT, stdout=subprocess.DEVNULL)
        times = [measure(search, args.schism, args.results.resolve()) for _ in range(args.runs)]
        median = statistics.median(seconds or float("inf") for seconds in times)
        shown = f"{median:.0f} s" if median < float("inf") else ""
        print(f"| `{search.name}` | {sum(map(bool, times))}/{args.runs} | {shown} |", flush=True)


if __name__ == "__main__":
    main()
