"""The rows of the track record, and what counts as a hit or a pass."""

import hashlib
import json
import re
import statistics
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
RUNS = 10
HITS_MIN = 8

Run = dict[str, Any]


@dataclass
class Cell:
    id: str
    suite: Path
    settings: str

    @property
    def digest(self) -> str:
        """Runs count only for the settings that they were made with."""
        return hashlib.sha256(self.settings.encode()).hexdigest()[:8]


@dataclass
class Row:
    """An entry of rows.toml, which describes the keys, with its affected cell and its control."""

    id: str
    cells: tuple[Cell, Cell]
    kind: str
    title: str
    url: str
    affected: str
    control: str
    match: str
    evidence: str
    quick: bool = False

    def outcome(self, run: Run) -> str:
        if any(re.search(self.match, violation) for violation in run["violations"]):
            return "hit"
        return "other violation" if run["violations"] else run["outcome"]

    def count(self, runs: list[Run], outcome: str) -> int:
        return sum(self.outcome(run) == outcome for run in runs)

    def reproduces(self, affected: list[Run], control: list[Run], runs: int = RUNS) -> bool:
        hits = self.count(affected, "hit")
        return len(affected) == runs and hits * RUNS >= HITS_MIN * runs and self.count(control, "passed") == runs

    def seconds_to_hit(self, runs: list[Run]) -> float | None:
        """The median time from starting a cluster to the verdict of a hit, including the misses before it."""
        times, elapsed = [], 0.0
        for run in runs:
            elapsed += run["seconds"]
            if self.outcome(run) == "hit":
                times.append(elapsed)
                elapsed = 0.0
        return statistics.median(times) if times else None


def read(path: Path) -> dict[str, Any]:
    try:
        return tomllib.loads(path.read_text())
    except tomllib.TOMLDecodeError as error:
        sys.exit(f"{path}: {error}")


def load() -> list[Row]:
    cells = {}
    for name in [*read(ROOT / "suites/track-record.toml")["include"], "track-record/observations.toml"]:
        suite = read(path := ROOT / "suites" / name)
        for cell in suite["cell"]:
            cells[cell["id"]] = Cell(cell["id"], path, json.dumps([suite.get("defaults"), cell], sort_keys=True))
    rows = []
    for name, entry in read(HERE / "rows.toml")["row"].items():
        try:
            rows.append(Row(name, (cells.pop(f"{name}/affected"), cells.pop(f"{name}/control")), **entry))
        except KeyError as error:
            sys.exit(f"rows.toml, row {name}: add the cell {error} to a file that track-record.toml includes")
        except TypeError as error:
            sys.exit(f"rows.toml, row {name}: {error}; the keys are listed at the top of the file")
    if cells:
        sys.exit(f"the cell {min(cells)} belongs to no row: add one to rows.toml")
    return rows


def summarize(result: dict[str, Any]) -> Run:
    """What is stored of a result.json."""
    violated = [p for p in result["properties"] if p["asserted"] and p["verdict"] == "invalid"]
    host = result["environment"]
    run = {
        "seed": result["seed"],
        "version": result["system"].get("version"),
        "seconds": round(result["duration_ms"] / 1000, 1),
        "host": f"{host['processors']}, {host['os']}",
        "load": round(float(host["load"].split()[0])),
        "outcome": result["outcome"],
        "violations": [f"{p['name']}: {p['counterexample']['summary']}" for p in violated],
    }
    if not violated and result["outcome"] != "passed":
        run["reason"] = re.sub(r"(?<![\w/:])/(?:[\w.+-]+/)+", "", result["sentence"])  # without the host's directories
    return run


def runs_of(cell: Cell, results: Path, limit: int) -> list[Run]:
    """The first runs of a cell that the user did not interrupt. Each attempt at an expected violation is one run."""
    found = [json.loads(path.read_text()) for path in (results / cell.id / cell.digest).glob("*/2*/**/result.json")]
    found = [result for result in found if result["outcome"] != "interrupted"]
    return [summarize(result) for result in sorted(found, key=lambda result: result["started"])[:limit]]
