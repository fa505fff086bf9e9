"""Compares the ledger with the inputs: which pieces hold, and which are due first."""

from collections import Counter

import ledger
import rates
from inputs import Inputs
from ledger import FAILED, LEFT_OUT, PASSED, Counts
from snapshot import results_dir
from table import Piece

# In the order in which they are due.
STATES = FAILS, NEVER_RUN, STALE, HOLDS = "fails", "never run", "stale", "holds"


class Status:
    def __init__(self, pieces: list[Piece], inputs: Inputs) -> None:
        self.pieces = pieces
        self.inputs = inputs
        self.results = ledger.read()

    def hash_of(self, piece: Piece) -> str:
        """A piece that reads what another check stored is stale once that check has run again."""
        earlier = [self.results.get(other.name) for other in self.pieces if other.check == piece.after]
        return self.inputs.hash_of(piece, *(result.started for result in earlier if result))

    def state_of(self, piece: Piece) -> str:
        result = self.results.get(piece.name)
        if not result or result.outcome == LEFT_OUT:
            return NEVER_RUN
        # A change of the inputs does not show that a failure is fixed.
        if result.outcome != PASSED:
            return FAILS
        return HOLDS if result.inputs == self.hash_of(piece) else STALE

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
        """Those that fail, then those that never ran, and then the stale ones, the oldest result first."""

        def urgency(piece: Piece) -> tuple[int, str]:
            state = self.state_of(piece)
            return STATES.index(state), self.results[piece.name].started if state == STALE else ""

        return sorted((piece for piece in pieces if self.state_of(piece) != HOLDS), key=urgency)

    def counts_of(self, piece: Piece) -> dict[str, Counts]:
        """The counts that a piece has for today's inputs, by seed. Those of other code say nothing about this one."""
        result = self.results.get(piece.name)
        return result.counts if result and result.inputs == self.hash_of(piece) else {}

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

    def print(self, pieces: list[Piece]) -> None:
        width = max(len(piece.name) for piece in pieces)
        for piece in pieces:
            print(f"{self.state_of(piece):9}  {piece.name:{width}}  {self.describe(piece)}")
        print()
        for check in dict.fromkeys(piece.check for piece in pieces):
            for name, (events, tries) in rates.add_up(self.counts_of_check(check).values()).items():
                print(f"{check}: {name}: {events} of {tries}")
        states = Counter(self.state_of(piece) for piece in pieces)
        print("; ".join(f"{state}: {states[state]}" for state in reversed(STATES)))
        if due := self.due(pieces):
            regression = sum(self.host_seconds(piece) for piece in due if piece.seed is not None)
            campaigns = sum(self.host_seconds(piece) for piece in due if piece.seed is None)
            print(f"due: about {regression / 60:.0f} min of regression checks, and {campaigns / 60:.0f} min of campaigns")
