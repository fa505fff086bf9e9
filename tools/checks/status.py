"""Compares the ledger with the code: which pieces block a release, and which are due first."""

from collections import Counter

import ledger
import rates
from ledger import FAILED, LEFT_OUT, PASSED, Counts
from snapshot import results_dir
from sources import Code
from table import Piece

# A piece holds if it passed on this code, and is stale if it passed on other code.
STATES = HOLDS, STALE, NEVER_RUN, FAILS = "holds", "stale", "never run", "fails"


class Status:
    def __init__(self, pieces: list[Piece], code: Code) -> None:
        self.pieces = pieces
        self.code = code
        self.results = ledger.read()

    def state_of(self, piece: Piece) -> str:
        result = self.results.get(piece.name)
        if not result or result.outcome == LEFT_OUT:
            return NEVER_RUN
        # A change of the code does not show that a failure is fixed.
        if result.outcome != PASSED:
            return FAILS
        if result.code != self.code.hash:
            return STALE
        # A piece that reads what another check stored says nothing about a later run of that check.
        for other in self.pieces:
            if other.check == piece.after and self.last_started(other) > result.started:
                return STALE
        return HOLDS

    def last_started(self, piece: Piece) -> str:
        """When the piece last ran. The empty text, which sorts first, means never."""
        result = self.results.get(piece.name)
        return result.started if result and result.outcome != LEFT_OUT else ""

    def blocks_release(self, piece: Piece) -> bool:
        if piece.is_in_release_set:
            return self.state_of(piece) != HOLDS
        return self.state_of(piece) == FAILS

    def expected_seconds(self, piece: Piece) -> int:
        result = self.results.get(piece.name)
        if result and result.outcome == PASSED:
            return result.seconds
        # A failed piece may have ended early.
        return max(piece.seconds, result.seconds if result else 0)

    def host_seconds(self, piece: Piece) -> float:
        """What a piece adds to a run of many, in which it shares the host."""
        return self.expected_seconds(piece) * piece.share_of_host

    def due(self, pieces: list[Piece]) -> list[Piece]:
        """Those that do not hold: first the failures, and then whatever ran longest ago."""
        failing = [piece for piece in pieces if self.state_of(piece) == FAILS]
        waiting = [piece for piece in pieces if self.state_of(piece) in (NEVER_RUN, STALE)]
        return failing + sorted(waiting, key=self.last_started)

    def counts_of(self, piece: Piece) -> dict[str, Counts]:
        """The counts that a piece has for this code, by seed. Those of other code say nothing about this one."""
        result = self.results.get(piece.name)
        return result.counts if result and result.code == self.code.hash else {}

    def counts_of_check(self, check: str) -> dict[str, Counts]:
        pieces = [piece for piece in self.pieces if piece.check == check]
        return {seed: counts for piece in pieces for seed, counts in self.counts_of(piece).items()}

    def describe(self, piece: Piece) -> str:
        result = self.results.get(piece.name)
        if not result:
            return f"about {piece.seconds} s"
        if result.outcome == LEFT_OUT:
            return f"left out: {result.reason}"
        text = f"{result.started[:10]}, {result.commit}, seed {result.seed}, {result.seconds} s"
        if result.outcome == FAILED:
            text += f": {result.reason}"
            if results_dir(result).exists():
                text += f"; see {results_dir(result)}"
        return text

    def print_group(self, title: str, pieces: list[Piece]) -> None:
        if not pieces:
            return
        states = Counter(self.state_of(piece) for piece in pieces)
        print(f"{title} ({'; '.join(f'{state}: {states[state]}' for state in STATES)})")
        width = max(len(piece.name) for piece in pieces)
        for piece in pieces:
            print(f"{self.state_of(piece):9}  {piece.name:{width}}  {self.describe(piece)}")
        for check in dict.fromkeys(piece.check for piece in pieces):
            for name, (events, tries) in rates.add_up(self.counts_of_check(check).values()).items():
                print(f"{check}: {name}: {events} of {tries}")
        print()

    def print(self, pieces: list[Piece]) -> None:
        self.print_group("the rotation", [piece for piece in pieces if not piece.is_in_release_set])
        self.print_group("the release set", [piece for piece in pieces if piece.is_in_release_set])
        blocking = [piece for piece in pieces if self.blocks_release(piece)]
        if blocking:
            minutes = sum(self.host_seconds(piece) for piece in blocking) / 60
            print(f"a release waits about {minutes:.0f} min for: {' '.join(piece.name for piece in blocking)}")
        else:
            print("none of these pieces blocks a release")
