#!/usr/bin/env -S python3 -B
"""Runs suites with known verdicts that are kept outside the repository, and keeps the runs that are not right.

INDEX has the columns `file` and `right exit codes`.
"""

import argparse
import csv
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

JOBS = 4
TIMEOUT_SECONDS = 300

# The bugs of these suites need a race, and a pass is right without it. Each has the files and the text that show that the
# bug occurred. Neither is written by a checker, so a checker that misses the bug still fails.
RACES = {
    # A status request has to meet the member's removal.
    "etcd-removed-member-panics.toml": ("etcd.log", "panic: failed to find local ID"),
    # A write that crosses into a new block of a full disk is short, and only the next one fails. The fault may end between them.
    "append-read-only-for-good.toml": ("history.jsonl", "No space left on device"),
}


def has_missed_race(suite: str, results: Path) -> bool:
    if suite not in RACES:
        return False
    name, text = RACES[suite]
    files = list(results.rglob(name))
    return bool(files) and not any(text in file.read_text(errors="replace") for file in files)


def grade(arguments: argparse.Namespace, row: dict[str, str]) -> str:
    suite, right = row["file"], row["right exit codes"]
    results = Path(tempfile.mkdtemp(prefix=f"{Path(suite).stem}-", dir=arguments.results))
    command = [arguments.schism, "run", arguments.index.parent / suite, "--results", results]
    ended = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT_SECONDS, check=False)
    summary = f"{suite}: exit {ended.returncode}, right: {right}"
    if str(ended.returncode) in right.split(","):
        shutil.rmtree(results)
        print(f"ok      {summary}", flush=True)
        return "right"
    if ended.returncode == 0 and has_missed_race(suite, results):
        print(f"skipped {suite}: its bug needs a race, which did not occur", flush=True)
        return "skipped"
    print(f"{ended.stdout}\nWRONG   {summary}", flush=True)
    return "wrong"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("index", type=Path, metavar="INDEX")
    parser.add_argument("--schism", default="target/debug/schism")
    parser.add_argument("--results", type=Path, required=True)
    arguments = parser.parse_args()
    arguments.results.mkdir(parents=True, exist_ok=True)
    rows = csv.DictReader(arguments.index.read_text().splitlines(), delimiter="\t", quoting=csv.QUOTE_NONE)
    with ThreadPoolExecutor(JOBS) as pool:
        grades = Counter(pool.map(partial(grade, arguments), rows))
    print(f"{grades['right']} right, {grades['wrong']} wrong, {grades['skipped']} skipped")
    return 0 if grades["right"] and not grades["wrong"] else 1


if __name__ == "__main__":
    sys.exit(main())
