"""The tracked file with the latest result of each piece, one on each line."""

import json
import sys
from dataclasses import asdict, dataclass, field
from pathlib import Path

LEDGER = Path("tests/checks.jsonl")
PASSED, FAILED, LEFT_OUT = "passed", "failed", "left out"

# For each rate, the number of events and the number of tries.
Counts = dict[str, list[int]]


@dataclass
class Result:
    piece: str
    outcome: str
    commit: str
    # The hash of the code on which the piece ran.
    code: str
    seed: int
    started: str
    seconds: int
    reason: str = ""
    # The counts of a campaign's runs on this code, by seed, so that a repeated seed counts once.
    counts: dict[str, Counts] = field(default_factory=dict)


def read() -> dict[str, Result]:
    results = {}
    lines = LEDGER.read_text().splitlines() if LEDGER.exists() else []
    for number, line in enumerate(lines, start=1):
        try:
            result = Result(**json.loads(line))
        except (ValueError, TypeError) as error:
            sys.exit(f"{LEDGER}:{number}: {error}; delete the line, and its piece counts as never run")
        results[result.piece] = result
    return results


def record(result: Result, names: list[str]) -> None:
    """Replaces the piece's line, and drops the lines of pieces that are no longer among `names`."""
    # The file is read again, because Git may have changed it meanwhile.
    results = {name: earlier for name, earlier in read().items() if name in names}
    previous = results.get(result.piece)
    # A host that cannot run a piece says nothing about it, and above all must not erase a failure.
    if result.outcome == LEFT_OUT and previous and previous.outcome != LEFT_OUT:
        return
    results[result.piece] = result
    lines = []
    for name in sorted(results):
        fields = {key: value for key, value in asdict(results[name]).items() if value not in ("", {})}
        lines.append(json.dumps(fields) + "\n")
    # Renaming leaves a whole file, whenever this process is killed.
    draft = LEDGER.with_suffix(".new")
    draft.write_text("".join(lines))
    draft.replace(LEDGER)
