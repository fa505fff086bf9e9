#!/usr/bin/env -S python3 -B
"""Measure the track record and generate docs/evidence/track-record.md. Needs Python 3.15."""

import argparse
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import page
from rows import ROOT, RUNS, Cell, Row, load, runs_of


def select(rows: list[Row], args: argparse.Namespace) -> list[Row]:
    if args.quick:
        rows = [row for row in rows if row.quick]
    selected = {}
    for name in args.rows:
        named = {row.id: row for row in rows if name in (row.id, row.id.split("/")[0])}
        if not named:
            sys.exit(f"unknown row {name}; choose from {', '.join(row.id for row in rows)}")
        selected.update(named)
    return list(selected.values()) or rows


def install(rows: list[Row], args: argparse.Namespace) -> None:
    if not args.schism:
        subprocess.check_call(["cargo", "build"], cwd=ROOT)
        args.schism = ROOT / "target/debug/schism"
    for cell in (cell for row in rows for cell in row.cells):
        subprocess.check_call([args.schism, "install", cell.suite, "--cell", cell.id], stdout=subprocess.DEVNULL)


def measure(row: Row, cell: Cell, args: argparse.Namespace, stop: threading.Event) -> None:
    """Runs a cell until it has enough runs, counting those that are already there."""
    command = [args.schism, "run", cell.suite, "--cell", cell.id, "--results", args.results / cell.id / cell.digest]
    done = len(runs_of(cell, args.results, args.runs))
    while done < args.runs and not stop.is_set():
        process = subprocess.run(command, capture_output=True, text=True, check=False)
        new = runs_of(cell, args.results, args.runs)[done:]
        if not new:
            print(f"{cell.id} did not run:\n{process.stdout}{process.stderr}", file=sys.stderr)
            return
        for run in new:
            done += 1
            detail = run.get("reason") or "; ".join(run["violations"])
            print(f"{cell.id} {done}/{args.runs}: {row.outcome(run)} in {run['seconds']} s. {detail}", file=sys.stderr)


def run_rows(rows: list[Row], args: argparse.Namespace) -> bool:
    stop = threading.Event()
    with ThreadPoolExecutor(args.jobs) as pool:
        try:
            for job in [pool.submit(measure, row, cell, args, stop) for row in rows for cell in row.cells]:
                job.result()
        finally:
            stop.set()
    passed = True
    for row in rows:
        affected, control = (runs_of(cell, args.results, args.runs) for cell in row.cells)
        print(f"{row.id}: hits {page.tally(row, affected, 'hit')}, control passes {page.tally(row, control, 'passed')}")
        passed &= row.kind == "observation" or row.reproduces(affected, control, args.runs)
    return passed


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def arguments() -> argparse.Namespace:
    selection, results = argparse.ArgumentParser(add_help=False), argparse.ArgumentParser(add_help=False)
    selection.add_argument("rows", nargs="*", help="rows or systems, such as etcd/14370 or redis; by default all")
    selection.add_argument("--quick", action="store_true", help="only the short rows that need no download")
    results.add_argument("--results", type=Path, default=ROOT / "results/track-record-runs", help="where runs are kept")
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    setup = commands.add_parser("install", parents=[selection], help="install the versions that the rows need")
    run = commands.add_parser("run", parents=[selection, results], help="install and run; exit 1 if a row falls short")
    for command in (setup, run):
        command.add_argument("--schism", help="the binary to use; by default it is built")
    run.add_argument("--runs", type=positive, default=RUNS, help="runs of each cell; those already kept count")
    run.add_argument("--jobs", type=positive, default=2, help="how many cells run at once")
    commands.add_parser("store", parents=[selection, results], help="store the measurements and write the page")
    write = commands.add_parser("page", help="write the page from the stored measurements")
    write.add_argument("--check", action="store_true", help="only check that the page is up to date")
    return parser.parse_args()


def main() -> None:
    args, rows = arguments(), load()
    if args.command in ("install", "run"):
        install(rows := select(rows, args), args)
        sys.exit(args.command == "run" and not run_rows(rows, args))
    if args.command == "store":
        page.store(rows, select(rows, args), args.results)
    if args.command == "store" or not args.check:
        page.PAGE.write_text(page.render(rows))
    elif page.PAGE.read_text() != page.render(rows):
        sys.exit("docs/evidence/track-record.md is out of date: run `tools/track-record/track.py page`")
    if not page.readme_is_current():
        sys.exit("README.md is out of date: copy the headline of docs/evidence/track-record.md into it")


if __name__ == "__main__":
    try:
        main()
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"{error}; docs/evidence/track-record.md lists the prerequisites")
    except KeyboardInterrupt:
        sys.exit(130)
