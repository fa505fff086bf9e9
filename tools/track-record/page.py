"""Stores measurements, and renders docs/evidence/track-record.md from them and template.md."""

import json
import statistics
import sys
from collections import Counter, defaultdict
from pathlib import Path

from rows import HERE, ROOT, RUNS, Row, Run, read, runs_of

MEASUREMENTS = HERE / "measurements.jsonl"
PAGE = ROOT / "docs/evidence/track-record.md"
ETCD_ROBUSTNESS = [
    "13766", "14370", "14571", "14685", "15220", "15271", "17247", "17529",
    "17780", "18055", "18089", "18667", "19179", "20221", "20271", "20418",
]
KINDS = ("bug", "documented", "found", "unfenced", "observation")


def stored(rows: list[Row]) -> dict[str, list[Run]]:
    """The stored runs by cell, except for cells whose settings have changed since."""
    current = {(cell.id, cell.digest) for row in rows for cell in row.cells}
    runs = defaultdict(list)
    for run in map(json.loads, MEASUREMENTS.read_text().splitlines()):
        if (run["cell"], run["settings"]) in current:
            runs[run["cell"]].append(run)
    return runs


def store(rows: list[Row], selected: list[Row], results: Path) -> None:
    runs = stored(rows)
    for row in selected:
        new = {
            cell.id: [{"cell": cell.id, "settings": cell.digest, **run} for run in runs_of(cell, results, RUNS)]
            for cell in row.cells
        }
        if all(len(made) >= len(runs[cell]) for cell, made in new.items()):
            runs.update(new)
        else:
            print(f"{row.id}: not stored, {results} has fewer runs than are stored", file=sys.stderr)
    MEASUREMENTS.write_text("".join(json.dumps(run) + "\n" for cell in sorted(runs) for run in runs[cell]))


def tally(row: Row, runs: list[Run], wanted: str) -> str:
    """Such as `8/10 (1 passed, 1 inconclusive)`."""
    if not runs:
        return "not measured"
    outcomes = Counter(map(row.outcome, runs))
    text = f"{outcomes.pop(wanted, 0)}/{len(runs)}"
    return text + (f" ({', '.join(f'{n} {outcome}' for outcome, n in outcomes.items())})" if outcomes else "")


def table(header: list[str], lines: list[list[str]]) -> str:
    if not lines:
        return "None."
    lines = [header, ["---"] * len(header), *lines]
    return "\n".join(f"| {' | '.join(' '.join(text.split()).replace('|', '&#124;') for text in line)} |" for line in lines)


def results_table(rows: list[Row], runs: dict[str, list[Run]]) -> str:
    lines = []
    for row in rows:
        affected, control = (runs[cell.id] for cell in row.cells)
        seconds = row.seconds_to_hit(affected)
        hits = [tally(row, affected, "hit"), f"{seconds:.0f} s" if seconds else ""]
        link = f"[{row.title}]({row.url})"
        lines.append([f"`{row.id}`", link, row.affected, *hits, row.control, tally(row, control, "passed")])
    return table(["row", "behaviour and reference", "affected", "hits", "time to hit", "control", "passes"], lines)


def exceptions_table(rows: list[Row], runs: dict[str, list[Run]]) -> str:
    lines = []
    for row in rows:
        for cell, usual in zip(row.cells, [("hit", "passed"), ("passed",)]):
            unusual = [run for run in runs[cell.id] if row.outcome(run) not in usual]
            if unusual:
                reason = unusual[0].get("reason") or unusual[0]["violations"][0]
                # The client's raw error stays in measurements.jsonl.
                reason = reason.partition("; the last response")[0].rstrip(".")
                lines.append([f"`{cell.id}`", str(len(unusual)), f"{reason}."])
    return table(["cell", "runs", "reason of the first"], lines)


def evidence_table(rows: list[Row]) -> str:
    """Rows with the same evidence share a line."""
    names = defaultdict(list)
    for row in rows:
        names[row.evidence].append(f"`{row.id}`")
    return table(["row", "evidence"], [[", ".join(ids), evidence] for evidence, ids in names.items()])


def readme_is_current() -> bool:
    """Whether the README has the page's headline, which is its first bold text."""
    return PAGE.read_text().split("**")[1] in " ".join((ROOT / "README.md").read_text().split())


def render(rows: list[Row]) -> str:
    runs = stored(rows)
    groups: dict[str, list[Row]] = {kind: [] for kind in (*KINDS, "short")}
    for row in rows:
        if row.kind not in KINDS:
            sys.exit(f"rows.toml, row {row.id}: `kind` must be one of {', '.join(KINDS)}")
        affected, control = (runs[cell.id] for cell in row.cells)
        groups[row.kind if row.kind == "observation" or row.reproduces(affected, control) else "short"].append(row)
    counted = groups["bug"] + groups["documented"]
    every = [run for made in runs.values() for run in made]
    return (HERE / "template.md").read_text().format(
        tables={kind: results_table(group, runs) for kind, group in groups.items()},
        counts={kind: len(group) for kind, group in groups.items()},
        systems=len({row.id.split("/")[0] for row in counted}),
        robustness=sum(row.id.removeprefix("etcd/") in ETCD_ROBUSTNESS for row in counted),
        robustness_listed=len(ETCD_ROBUSTNESS),
        runs=len(every),
        hours=sum(run["seconds"] for run in every) / 3600,
        hosts="; ".join(sorted({run["host"] for run in every})),
        load=statistics.median([run["load"] for run in every] or [0]),
        evidence=evidence_table(rows),
        exceptions=exceptions_table(rows, runs),
        attempts=table(["behaviour", "reason"], [list(item) for item in read(HERE / "rows.toml")["attempts"].items()]),
    )
