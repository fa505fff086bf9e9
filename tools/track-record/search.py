#!/usr/bin/env -S python3 -B
"""Measure how long `schism explore` takes to find known bugs. Needs Python 3.15 and an idle host.

Each search of searches.toml is interrupted at every new finding, and resumed unless that plan passes on the control."""

import argparse
import json
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from rows import HERE, ROOT, read


@dataclass
class Search:
    """An entry of searches.toml, which describes the keys."""

    name: str
    system: str
    seconds: int
    control: dict[str, str]
    options: str = ""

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


def findings_in(results: Path) -> list[dict[str, Any]]:
    found = [one for path in results.glob("explore-*/search-*/search.json") for one in json.loads(path.read_text())["findings"]]
    return [one for one in found if "set_aside" not in one]


def run_control(search: Search, number: int, schism: str, results: Path, log: IO[str]) -> int:
    """The exit code of a finding's plan on the control."""
    suite = next(results.glob("explore-*/latest/findings.toml")).read_text()
    (control := results / "control.toml").write_text(search.control_of(suite))
    cell = [str(control), "--cell", f"finding-{number}"]
    subprocess.check_call([schism, "install", *cell], stdout=log, stderr=log)
    return subprocess.call([schism, "run", *cell, "--results", results / "control"], stdout=log, stderr=log)


def measure(search: Search, schism: str, results: Path) -> float | None:
    """The seconds that the search ran until it had a finding whose plan passes on the control."""
    results = Path(tempfile.mkdtemp(prefix=search.name.replace("/", "-") + "-", dir=results))
    command = [schism, "explore", search.system, *search.options.split(), "--within", f"{search.seconds}s", "--results", str(results)]
    seconds, tried = 0.0, 0
    with (results / "explore.log").open("w") as log:
        while True:
            started = time.monotonic()
            with subprocess.Popen([*command, *["--resume"][:tried]], cwd=ROOT, stdout=log, stderr=log) as process:
                while process.poll() is None and len(findings_in(results)) == tried:
                    time.sleep(0.5)
                seconds += time.monotonic() - started
                process.send_signal(signal.SIGINT)
            if not (new := findings_in(results)[tried:]):
                print(f"{search.name}: missed, exit {process.returncode}; see {log.name}", file=sys.stderr)
                return None
            tried += len(new)
            for finding in new:
                code = run_control(search, finding["number"], schism, results, log)
                found = f"{finding['anomaly']['fingerprint']} in run {finding['origin']} after {seconds:.0f} s"
                print(f"{search.name}: {found}; the control exits {code}", file=sys.stderr)
                if code == 0:
                    return seconds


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
        if re.search("[/@]", search.system):
            subprocess.check_call([args.schism, "install", search.system], cwd=ROOT, stdout=subprocess.DEVNULL)
        times = [measure(search, args.schism, args.results.resolve()) for _ in range(args.runs)]
        median = statistics.median(seconds or float("inf") for seconds in times)
        shown = f"{median:.0f} s" if median < float("inf") else ""
        print(f"| `{search.name}` | {sum(map(bool, times))}/{args.runs} | {shown} |", flush=True)


if __name__ == "__main__":
    main()
