"""Runs pieces, as many at once as the host has cores for, and records each result."""

import fcntl
import json
import random
import re
import shutil
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import ledger
import processes
import rates
import snapshot
from ledger import FAILED, LEFT_OUT, PASSED, Result
from status import Status
from table import BUILDS, PIECE_SECONDS_MAX, Piece

# A piece may also have to download or compile something, or share the host.
TIME_LIMIT_SECONDS = 3 * PIECE_SECONDS_MAX
BUILD_LIMIT_SECONDS = 2 * 3600
# The exit code with which a command says that it cannot run here, as in Automake.
CANNOT_RUN = 77
# What schism prints when a suite lets it skip cells.
SKIPPED = re.compile(r"skipping \S+, which is not installed")
# Some commands use a thousand seeds from a thousand times this one, which must fit into 32 bits.
SEED_MAX = 4_000_000
SCRATCH = snapshot.HOME / "scratch"
LOG_LINES_SHOWN = 40


def empty_directory(path: Path) -> None:
    # What cannot be removed, such as a read-only directory of a test, must not end the checks.
    shutil.rmtree(path, ignore_errors=True)
    path.mkdir(parents=True, exist_ok=True)


def last_lines(log: Path, count: int) -> str:
    return "\n".join(log.read_text(errors="replace").splitlines()[-count:])


def in_copy(command: str) -> list[str]:
    return snapshot.inside(processes.with_time_limit(["./test", "piece", command], TIME_LIMIT_SECONDS))


def scratch_variable() -> dict[str, str]:
    return {"SCHISM_SCRATCH": str(SCRATCH.absolute())}


@dataclass
class Job:
    piece: Piece
    result: Result
    # By the monotonic clock.
    started: float


class Runner:
    def __init__(self, table: list[Piece], selected: list[Piece], campaign_seed: int | None) -> None:
        """Builds what the selected pieces need, and takes the copy."""
        snapshot.HOME.mkdir(parents=True, exist_ok=True)
        self.lock = open(snapshot.HOME / "lock", "w")  # noqa: SIM115 - the lock lasts as long as the process
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit("checks are already running in this working tree; wait for them, or stop them")
        processes.raise_on_stop_signals()
        build = max((piece.build for piece in selected), key=BUILDS.index)
        command = processes.with_time_limit(["./test", "prepare", build], BUILD_LIMIT_SECONDS)
        print(f"building {build}", flush=True)
        if processes.run(command, {}, None) != 0:
            sys.exit("the build failed, so no check ran")
        self.status = Status(table, snapshot.take())
        # This compiles only what was edited during the first build.
        if processes.run(snapshot.inside(command), {}, None) != 0:
            sys.exit("the build of the copy failed, so no check ran")
        print("the checks run on a copy; you can edit and build now", flush=True)
        empty_directory(SCRATCH)
        self.campaign_seed = campaign_seed
        self.is_met: dict[str, bool] = {}
        self.results: list[Result] = []
        # By the pid of their supervisor.
        self.jobs: dict[int, Job] = {}

    def find_unmet_need(self, piece: Piece) -> str | None:
        for name, command in piece.needs.items():
            log = SCRATCH / f"needs-{name}.log"
            if name not in self.is_met:
                with open(log, "w") as file:
                    self.is_met[name] = processes.run(in_copy(command), scratch_variable(), file) == 0
            if not self.is_met[name]:
                print(last_lines(log, 3))
                return f"needs {name}"
        return None

    def choose_seed(self, piece: Piece) -> int:
        if piece.seed is not None:
            return piece.seed
        # Another seed could pass although the bug is still there.
        previous = self.status.results.get(piece.name)
        if previous and previous.outcome == FAILED:
            return previous.seed
        return self.campaign_seed or random.randint(1, SEED_MAX)

    def add_counts(self, piece: Piece, result: Result, file: Path) -> str | None:
        """Adds the counts that the command wrote to the result, and returns what is wrong with the sums."""
        counts = json.loads(file.read_text()) if file.exists() else {}
        if missing := piece.limits.keys() - counts.keys():
            return f"the command did not count {min(missing)}"
        new = {str(result.seed): counts}
        result.counts |= new
        return rates.find_excess(rates.add_up((self.status.counts_of_check(piece.check) | new).values()), piece.limits)

    def judge(self, piece: Piece, result: Result, code: int) -> None:
        """Fills in the outcome of a command that has ended."""
        directory = snapshot.results_dir(result)
        if code == CANNOT_RUN:
            result.outcome, result.reason = LEFT_OUT, last_lines(directory / "log", 1)
            return
        if code == 0 and (skipped := SKIPPED.search((directory / "log").read_text(errors="replace"))):
            result.outcome, result.reason = LEFT_OUT, skipped[0]
            return
        excess = self.add_counts(piece, result, directory / "counts.json") if piece.limits else None
        if code == processes.TIMED_OUT:
            result.reason = "timed out"
        elif code != 0:
            result.reason = f"exit {code}"
        else:
            result.reason = excess or ""
        result.outcome = FAILED if result.reason else PASSED
        if result.outcome == PASSED:
            (directory / "log").replace(directory.with_name("passed.log"))
            shutil.rmtree(directory, ignore_errors=True)

    def start(self, piece: Piece) -> None:
        status = self.status
        seed = self.choose_seed(piece)
        print(f"{time.strftime('%H:%M')} {piece.name}: about {status.expected_seconds(piece)} s, seed {seed}", flush=True)
        result = Result(
            piece=piece.name,
            outcome=LEFT_OUT,
            commit=status.code.commit,
            code=status.code.hash,
            seed=seed,
            started=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z",
            seconds=0,
            reason=self.find_unmet_need(piece) or "",
            counts=dict(status.counts_of(piece)),
        )
        if result.reason:
            self.record(result)
            return
        directory = snapshot.results_dir(result)
        empty_directory(directory)
        variables = piece.variables | scratch_variable() | {"seed": str(seed), "results": str(directory.absolute())}
        with open(directory / "log", "w") as log:
            self.jobs[processes.start(in_copy(piece.command), variables, log)] = Job(piece, result, time.monotonic())

    def finish_one(self) -> None:
        ended = processes.wait()
        job = self.jobs.pop(ended.supervisor)
        job.result.seconds = round(time.monotonic() - job.started)
        self.judge(job.piece, job.result, ended.code)
        self.record(job.result)

    def record(self, result: Result) -> None:
        ledger.record(result, [piece.name for piece in self.status.pieces])
        self.status.results = ledger.read()
        self.results.append(result)
        report(result)

    def has_room_for(self, piece: Piece) -> bool:
        return piece.share_of_host + sum(job.piece.share_of_host for job in self.jobs.values()) <= 1

    def next_piece(self, candidates: list[Piece]) -> Piece | None:
        """The first for which there is room, and that need not wait for the check before it."""
        unfinished = {piece.check for piece in candidates} | {job.piece.check for job in self.jobs.values()}
        return next((piece for piece in candidates if piece.after not in unfinished and self.has_room_for(piece)), None)

    def run(self, pieces: list[Piece], choose: Callable[[list[Piece]], list[Piece]]) -> None:
        """Runs each piece at most once. `choose` tells which of those that are left should run now, and in which order."""
        waiting = list(pieces)
        try:
            while True:
                if piece := self.next_piece(choose(waiting)):
                    waiting.remove(piece)
                    self.start(piece)
                elif self.jobs:
                    self.finish_one()
                else:
                    return
        finally:
            processes.stop(list(self.jobs))


def report(result: Result) -> None:
    directory = snapshot.results_dir(result)
    if result.outcome == FAILED:
        print(last_lines(directory / "log", LOG_LINES_SHOWN))
        print(f"      {result.piece} FAILED in {result.seconds} s: {result.reason}; the log and the results are in {directory}")
    elif result.outcome == LEFT_OUT:
        print(f"      {result.piece} is left out: {result.reason}")
    else:
        print(f"      {result.piece} passed in {result.seconds} s")
    if result.seconds > PIECE_SECONDS_MAX:
        print(f"      this took over {PIECE_SECONDS_MAX} s; split it, unless it had to install something or the host was busy")
    sys.stdout.flush()
