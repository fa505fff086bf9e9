#!/usr/bin/env python3
"""Measure model programs, generator programs, `schism fault` and long runs. Needs Redis and zstd."""

import argparse
import json
import random
import statistics
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tablets import watch

SYSTEM = Path(__file__).with_name("in-memory").resolve()
MODEL = f"python3 {SYSTEM}/model.py"
CLIENTS = 5


def write_history(path: Path, ops: int, rng: random.Random, values: int, wrong_share: float, info_share: float) -> None:
    """Simulates a register. A read is wrong, and an outcome is unknown, with these probabilities."""
    events: list[dict[str, Any]] = []
    processes, state, pending = list(range(CLIENTS)), None, dict[int, dict[str, Any]]()

    def record(client: int, kind: str, op: dict[str, Any]) -> None:
        event = {"i": len(events), "t": len(events) * 1000, "p": processes[client], "type": kind}
        events.append({**event, "f": op["f"], "key": "x", "value": op["value"]})

    while ops or pending:
        client = rng.randrange(CLIENTS)
        op = pending.get(client)
        if op is None and ops:
            ops -= 1
            f, new = rng.choice(["read", "read", "write", "cas"]), rng.randrange(values)
            pending[client] = {"f": f, "value": {"read": None, "write": new, "cas": [state or 0, new]}[f]}
            record(client, "invoke", pending[client])
        elif op and "end" not in op:
            op["end"] = "fail" if op["f"] == "cas" and op["value"][0] != state else "ok"
            if op["f"] == "read":
                op["value"] = rng.randrange(values) if rng.random() < wrong_share else state
            elif op["end"] == "ok":
                state = op["value"][1] if op["f"] == "cas" else op["value"]
        elif op:
            is_unknown = op["f"] != "read" and rng.random() < info_share
            record(client, "info" if is_unknown else op["end"], pending.pop(client))
            processes[client] += CLIENTS * is_unknown
    header = {"schism": 1, "kind": "history", "checkers": ["linearizable"], "params": {"initial": None}}
    path.write_text("".join(json.dumps(line) + "\n" for line in [header, *events]))


def check(schism: str, history: Path, *options: str) -> int:
    return subprocess.run([schism, "check", history, *options], capture_output=True, check=False).returncode


def model(schism: str, scratch: Path) -> str:
    history, results = scratch / "history.jsonl", []
    for name, values in (("5 values", 5), ("unique values", 10**9)):
        write_history(history, 100_000, random.Random(1), values, 0, 0)
        started = time.monotonic()
        code = check(schism, history, "--model-command", MODEL)
        results.append(f"{name}: exit {code} in {time.monotonic() - started:.1f} s")
    return "100,000 operations; " + "; ".join(results)


def verdicts(schism: str, scratch: Path) -> str:
    history, pairs = scratch / "history.jsonl", Counter[tuple[int, int]]()
    for seed in range(1000):
        write_history(history, 100, random.Random(seed), 5, 0.03, 0.03)
        pairs[check(schism, history), check(schism, history, "--model-command", MODEL)] += 1
    return f"exit codes of the built-in and the Python model: {dict(pairs)}"


def run(schism: str, scratch: Path, *options: str) -> tuple[Path, float, int]:
    """Runs a cell that must pass. Returns its directory, the controller's peak MB, and the number of operations."""
    with (scratch / "output").open("w") as log:
        command = [schism, "run", "--system", str(SYSTEM), "--results", str(scratch), *options]
        controller = subprocess.Popen(command, stdout=log, stderr=log)
    peak_mb = watch(controller).peak_mb
    if controller.wait() != 0:
        raise SystemExit((scratch / "output").read_text())
    directory = next(scratch.rglob("result.json")).parent
    lines = subprocess.Popen(["zstdcat", "-f", min(directory.glob("*history.jsonl*"))], stdout=subprocess.PIPE).stdout
    return directory, peak_mb, sum(b'"type":"invoke"' in line for line in lines or ())


def generator(schism: str, scratch: Path) -> str:
    *_, ops = run(schism, scratch, "--workload=generated", "--workload-param=rate=0", "--time-limit=10s")
    return f"{ops / 10:,.0f} operations/s"


def long_run(schism: str, scratch: Path) -> str:
    params = [f"--workload-param={param}" for param in ("rate=0", "clients=1", "processes=100", "keys=1000")]
    directory, peak_mb, ops = run(schism, scratch, "--workload=register", *params, "--time-limit=7m", "--compress-history")
    size = sum(path.stat().st_size for path in directory.rglob("*"))
    return f"passed with {ops:,} operations; controller {peak_mb:.0f} MB; {size / ops:.1f} bytes per operation on disk"


def fault(schism: str, scratch: Path) -> str:
    def seconds_for(*arguments: str) -> float:
        started = time.monotonic()
        subprocess.run([schism, *arguments, "--dir", scratch], check=True, stdout=subprocess.DEVNULL)
        return time.monotonic() - started

    with subprocess.Popen([schism, "up", "conclave", "--dir", scratch], stdout=subprocess.PIPE, text=True) as up:
        try:
            next(line for line in up.stdout or () if "is ready" in line)
            ms = [(seconds_for("fault", "pause:n1"), seconds_for("heal"))[0] * 1000 for _ in range(30)]
        finally:
            up.terminate()
    return f"command to verified pause: median {statistics.median(ms):.0f} ms, maximum {max(ms):.0f} ms of 30"


def main() -> None:
    measurements: dict[str, Callable[[str, Path], str]] = {f.__name__: f for f in (model, verdicts, generator, fault, long_run)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("measurements", nargs="+", choices=list(measurements))
    parser.add_argument("--schism", default="schism", help="the executable to measure")
    args = parser.parse_args()
    for name in args.measurements:
        with tempfile.TemporaryDirectory() as scratch:
            print(f"{name}: {measurements[name](args.schism, Path(scratch))}", flush=True)


if __name__ == "__main__":
    main()
