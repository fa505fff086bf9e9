#!/usr/bin/env python3
"""Kills each strategy with SIGKILL at random moments, and fails if `--resume` loses a finished run or does not complete.

usage: tests/killed.py SCHISM SEED [KILLS]
"""

import json
import random
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

COMMANDS = {
    "suite": "run --system conclave --workload register --nodes 1 --time-limit 2s --repeat 12 --jobs 2",
    "search": "explore conclave --workload register --fault kill --scenario none --nodes 1 --within 50s --jobs 3",
    "sweep": "sweep conclave --nodes 1 --script alone --fault reset,slow,kill",
}
# About twice the time until the first run ends.
LIFE_MAX_S = {"suite": 15, "search": 45, "sweep": 25}


def load(path: Path) -> dict:
    return json.loads(path.read_text())


def recorded(strategy: str, directory: Path) -> set[int | str]:
    """The runs that the record lists. A search keeps no ids, so their durations stand in."""
    if strategy == "search":
        lines = [line for log in directory.glob("trials.jsonl") for line in log.read_text().split("\n")[:-1]]
        return {json.loads(line)["duration_ms"] for line in lines}
    if strategy == "sweep":
        runs = [run for cell in load(directory / "sweep.json")["cases"] for run in cell["runs"]]
    else:
        runs = [run for cell in load(directory / "summary.json")["cells"] for run in [cell, *cell["attempts"]]]
    return {load(directory / run["dir"] / "result.json")["id"] for run in runs}


def finished(strategy: str, directory: Path) -> set[int | str]:
    """The runs that have a result, whether or not the record lists them."""
    if strategy == "search":
        drawn = [it for it in directory.glob(".running/*/result.json") if it.parent.with_suffix(".json").exists()]
        return recorded(strategy, directory) | {load(it)["duration_ms"] for it in drawn}
    return {load(it)["id"] for it in directory.glob("runs/*/result.json" if strategy == "sweep" else "**/result.json")}


def complete_once(schism: str, strategy: str, moments: list[float], results: Path) -> int:
    """Resumes a command until it ends, and returns how many runs had finished before a kill."""
    seen: set[int | str] = set()
    resume: list[str] = []
    while True:
        command = [schism, *COMMANDS[strategy].split(), "--results", str(results), *resume]
        try:
            life_s = moments[-1] if moments else None
            ended = subprocess.run(command, capture_output=True, text=True, timeout=life_s, check=False)
            break
        except subprocess.TimeoutExpired:
            moments.pop()
        for record in results.glob("*/*Z-*/*.json"):
            seen |= finished(strategy, record.parent)
            resume = ["--resume"]
    output = ended.stdout + ended.stderr
    assert ended.returncode == 0, output
    (directory,) = (it.parent for it in results.glob("*/*Z-*/index.html"))
    lost = seen - recorded(strategy, directory)
    assert not lost, f"the {strategy} lost the runs {lost}\n{output}"
    return len(seen)


def check(strategy: str) -> str:
    schism, seed, kills = [*sys.argv[1:], "20"][:3]
    dice = random.Random(seed + strategy)
    moments = [dice.uniform(0, LIFE_MAX_S[strategy]) for _ in range(int(kills))]
    kept = []
    while moments:
        with tempfile.TemporaryDirectory() as results:
            before = len(moments)
            kept.append(complete_once(schism, strategy, moments, Path(results)))
            if len(moments) == before:
                moments[-1] /= 2
    assert sum(kept) > 0, f"no run of the {strategy} finished before a kill"
    return f"{strategy}: {kills} kills, {len(kept)} completions, {sum(kept)} finished runs kept, none lost"


if __name__ == "__main__":
    with ThreadPoolExecutor() as pool:
        print(*pool.map(check, COMMANDS), sep="\n")
