#!/usr/bin/env python3
"""Times `schism check` on a million operations with ten faults, in two builds. Exits 1 if the new one is over budget.

usage: tools/benches/checking.py OLD_SCHISM NEW_SCHISM
"""

import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

RATIO_MAX = 1.1
OPERATIONS, PAIRS, STEP_NS = 1_000_000, 5, 100_000
NODES = ["n1", "n2", "n3"]
WORKLOADS = {"register": ("write", ["linearizable"]), "set": ("add", ["lost-writes", "convergence"])}


def header(workload: str) -> dict[str, Any]:
    write, own = WORKLOADS[workload]
    functions = {write: {"access": "write", "steady": True}, "read": {"access": "read", "steady": True}}
    params = {"bound_ms": 4000, "election_timeout_ms": 2000, "threads": 6, "operations": {"functions": functions, "keys": "none"}}
    checkers = [*own, "availability", "split-brain", "coverage", "stats"]
    return {"schism": 1, "kind": "history", "workload": workload, "nodes": NODES, "rules": 7, "checkers": checkers, "params": params}


def events(workload: str) -> Iterator[dict[str, Any]]:
    """A healthy run in which a follower is paused ten times."""
    for number in range(OPERATIONS):
        at = number * STEP_NS
        if number % 1000 == 0:
            for node in NODES:
                yield {"t": at, "p": "observer", "type": "info", "f": "leader", "node": node, "value": {"leader": "n1", "term": 1}}
        if phase := {20_000: "begin", 60_000: "end"}.get(number % 100_000):
            fault = {"id": number // 100_000 + 1, "phase": phase, "target": "n3", "effects": [{"kind": "paused", "nodes": ["n3"]}]}
            yield {"t": at, "p": "nemesis", "type": "info", "f": "freeze", "value": fault}
        op = {"p": number % 6, "node": NODES[number % 2], "f": "add", "value": number}
        if workload == "register":
            op |= {"f": ("write", "read")[number % 2], "key": number // 1000, "value": number // 2}
        yield {"t": at, "type": "invoke", **op}
        yield {"t": at + STEP_NS // 2, "type": "ok", **op}
    end = OPERATIONS * STEP_NS
    yield {"t": end, "p": "observer", "type": "info", "f": "progress", "value": {"until_ns": end, "within_ns": 10**10}}
    for node in NODES if workload == "set" else []:
        for kind, value in ("invoke", None), ("ok", list(range(OPERATIONS))):
            yield {"t": end, "p": 0, "type": kind, "f": "final-read", "node": node, "value": value}


def seconds(schism: str, history: str) -> float:
    start = time.perf_counter()
    subprocess.run([schism, "check", history], check=True, capture_output=True)
    return time.perf_counter() - start


def ratio(workload: str, old: str, new: str) -> float:
    with tempfile.NamedTemporaryFile("w", suffix=".jsonl") as file:
        print(json.dumps(header(workload)), file=file)
        file.writelines(json.dumps({"i": index, **event}) + "\n" for index, event in enumerate(events(workload)))
        file.flush()
        pairs = [(seconds(old, file.name), seconds(new, file.name)) for _ in range(PAIRS)]
    ratios = sorted(after / before for before, after in pairs)
    median = statistics.median(ratios)
    print(f"{workload}: {median:.2f} times ({ratios[0]:.2f} to {ratios[-1]:.2f}) the old build's {min(pairs)[0]:.1f} s", flush=True)
    return median


if __name__ == "__main__":
    sys.exit(max(ratio(workload, sys.argv[1], sys.argv[2]) for workload in WORKLOADS) > RATIO_MAX)
