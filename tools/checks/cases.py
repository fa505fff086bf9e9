#!/usr/bin/env -S python3 -B
"""Tries schism on inputs with known verdicts that are kept outside the repository.

A PATH is a script, which takes the path of schism and exits with 0 if it is right; a directory of such scripts;
or an INDEX.tsv of histories, with the columns `file`, `expected`, and `arguments` or `checkers`.
schism does not guess what an unknown function means, so a history may also get its verdict from the first `--map` that it suggests.
"""

import argparse
import csv
import os
import re
import shlex
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

INCONCLUSIVE = 3
EXIT_CODES = {"valid": {0}, "invalid": {1}, "inconclusive": {INCONCLUSIVE}, "not-valid": {1, 2, INCONCLUSIVE}}


@dataclass
class Case:
    path: Path
    command: list[str]
    right_exit_codes: set[int]
    is_history: bool = False


def cases_at(path: Path, schism: str) -> list[Case]:
    if path.is_dir():
        scripts = [file for file in sorted(path.iterdir()) if file.is_file() and os.access(file, os.X_OK)]
        return [case for script in scripts for case in cases_at(script, schism)]
    if path.suffix != ".tsv":
        return [Case(path, [str(path), schism], {0})]
    cases = []
    for row in csv.DictReader(path.read_text().splitlines(), delimiter="\t", quoting=csv.QUOTE_NONE):
        history = path.parent / row["file"]
        arguments = shlex.split(row.get("arguments", ""))
        arguments += [f"--checker={name}" for name in row.get("checkers", "").replace(",", " ").split()]
        command = [schism, "check", "--json", str(history), *arguments]
        cases.append(Case(history, command, EXIT_CODES[row["expected"]], is_history=True))
    return cases


def run(command: list[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", check=False)


def is_right(case: Case) -> bool:
    start = time.monotonic()
    ended = run(case.command)
    mapping = []
    is_undecided = case.is_history and ended.returncode == INCONCLUSIVE and INCONCLUSIVE not in case.right_exit_codes
    if is_undecided and (hint := re.search(r"--map [\w.,=-]+", ended.stdout)):
        mapping = hint[0].split()
        ended = run(case.command + mapping)
    summary = f"{shlex.join([str(case.path), *mapping])}: exit {ended.returncode} after {time.monotonic() - start:.0f} s"
    right = ended.returncode in case.right_exit_codes
    print(f"ok    {summary}" if right else f"{ended.stdout}\nWRONG {summary}", flush=True)
    return right


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("paths", nargs="+", type=Path, metavar="PATH")
    parser.add_argument("--schism", default="target/debug/schism")
    parser.add_argument("--jobs", type=int, default=2, help="how many run at once")
    parser.add_argument("--shard", default="1/1", metavar="I/N", help="only every Nth, from the Ith on")
    arguments = parser.parse_args()
    number, count = map(int, arguments.shard.split("/"))
    schism = os.path.abspath(arguments.schism)
    cases = [case for path in arguments.paths for case in cases_at(path.resolve(), schism)][number - 1 :: count]
    with ThreadPoolExecutor(arguments.jobs) as pool:
        wrong = [case.path.name for case, right in zip(cases, pool.map(is_right, cases)) if not right]
    print(f"{len(cases) - len(wrong)} of {len(cases)} are right", *wrong, sep="\nwrong: ")
    return 0 if cases and not wrong else 1


if __name__ == "__main__":
    sys.exit(main())
