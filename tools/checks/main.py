#!/usr/bin/env -S python3 -B
"""The commands `status`, `due` and `nightly` of ./test, which runs this in the root of the repository."""

import argparse
import os
import re
import signal
import sys
import time
from pathlib import Path

import table
from ledger import FAILED, LEFT_OUT, Result
from snapshot import results_dir
from sources import identify, working_files
from status import Status
from table import Piece

from runner import SEED_MAX, Runner

# As in schism, where it means inconclusive.
SOME_LEFT_OUT = 3


def duration(text: str) -> int:
    units = {"h": 3600, "m": 60, "s": 1}
    if not re.fullmatch(r"(\d+[hms])+", text):
        raise argparse.ArgumentTypeError("write a duration such as 90s, 30m or 1h30m")
    return sum(int(number) * units[unit] for number, unit in re.findall(r"(\d+)([hms])", text))


def shard(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"(\d+)/(\d+)", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError("write a shard such as 2/5")
    return int(found[1]), int(found[2])


def steps_of(pieces: list[Piece]) -> list[str]:
    return list(dict.fromkeys(piece.step for piece in pieces))


def select_shard(pieces: list[Piece], number: int, count: int) -> list[Piece]:
    """Deals out whole steps, the longest first, because a piece may read what another one of its step stored."""
    seconds = {step: sum(piece.seconds for piece in pieces if piece.step == step) for step in steps_of(pieces)}
    shards: list[list[str]] = [[] for _ in range(count)]
    for step in sorted(seconds, key=lambda step: -seconds[step]):
        shortest = min(shards, key=lambda steps: sum(seconds[step] for step in steps))
        shortest.append(step)
    return [piece for piece in pieces if piece.step in shards[number - 1]]


def due_within(status: Status, pieces: list[Piece], seconds: float) -> list[Piece]:
    return [piece for piece in status.due(pieces) if status.expected_seconds(piece) <= seconds]


def summarize(results: list[Result]) -> int:
    """Prints the failures last, and returns the exit code."""
    left_out = [result for result in results if result.outcome == LEFT_OUT]
    failed = [result for result in results if result.outcome == FAILED]
    print(f"\n{len(results) - len(left_out) - len(failed)} passed, {len(left_out)} left out, {len(failed)} failed")
    for result in left_out:
        print(f"left out: {result.piece}: {result.reason}")
    for result in failed:
        print(f"FAILED: {result.piece} with seed {result.seed}: {result.reason}; see {results_dir(result)}")
    if failed:
        return 1
    return SOME_LEFT_OUT if left_out else 0


def run_due(pieces: list[Piece], selected: list[Piece], seconds: int, seed: int | None) -> int:
    deadline = time.monotonic() + seconds
    status = Status(pieces, identify(Path("."), working_files()))
    results = []
    if due_within(status, selected, seconds):
        # A piece that holds becomes due if the check before it runs, or if a file is edited during the build.
        runner = Runner(pieces, selected, seed)
        status, results = runner.status, runner.results
        runner.run(selected, lambda waiting: due_within(status, waiting, deadline - time.monotonic()))
    print(f"\n{len(status.due(selected))} of {len(selected)} pieces are still due; `./test status` lists them")
    return summarize(results)


def main() -> int:
    parser = argparse.ArgumentParser(prog="./test")
    commands = parser.add_subparsers(dest="command", required=True)
    status_parser = commands.add_parser("status", description="Prints the state of the checks, and fails if one blocks a release.")
    due = commands.add_parser("due", description="Runs the checks that do not hold: the failures, then whatever ran longest ago.")
    due.add_argument("--within", type=duration, required=True, metavar="DURATION", help="start no piece that would end later")
    nightly = commands.add_parser("nightly", description="Runs checks, whether they hold or not.")
    nightly.add_argument("--list", action="store_true", help="only print the steps")
    nightly.add_argument("--shard", type=shard, metavar="I/N", help="one of N parts of the steps, which take about as long")
    for command in (status_parser, due, nightly):
        command.add_argument("names", nargs="*", metavar="STEP", help="steps, checks, pieces, or `release` for the release set; by default all")
    arguments = parser.parse_args()

    pieces = table.load()
    for name in arguments.names:
        if not any(piece.is_named(name) for piece in pieces):
            parser.error(f"unknown step {name}; choose from: {table.RELEASE} {' '.join(steps_of(pieces))}")
    selected = [piece for piece in pieces if not arguments.names or any(map(piece.is_named, arguments.names))]
    if arguments.command == "status":
        # A reader such as `head` may close the pipe early.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        status = Status(pieces, identify(Path("."), working_files()))
        status.print(selected)
        return 1 if any(status.blocks_release(piece) for piece in selected) else 0

    seed_text = os.environ.get("SCHISM_NIGHTLY_SEED", "")
    if seed_text and not (seed_text.isdecimal() and 1 <= int(seed_text) <= SEED_MAX):
        parser.error(f"SCHISM_NIGHTLY_SEED must be a number from 1 to {SEED_MAX}")
    seed = int(seed_text) if seed_text else None
    if arguments.command == "due":
        return run_due(pieces, selected, arguments.within, seed)

    if arguments.shard:
        selected = select_shard(selected, *arguments.shard)
    if not selected:
        parser.error("this shard has no step; use fewer shards")
    if arguments.list:
        print(*steps_of(selected), sep="\n")
        return 0
    runner = Runner(pieces, selected, seed)
    runner.run(selected, lambda waiting: waiting)
    return summarize(runner.results)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except FileNotFoundError as error:
        sys.exit(f"{error}; if files were being changed just now, try again")
