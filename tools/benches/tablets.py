#!/usr/bin/env python3
"""Measure the workload `tablets` with 1,000 and 10,000 leases. Exits with 1 if a budget is exceeded."""

import argparse
import json
import os
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

MEMORY_MB_MAX = 500
GROWTH_MAX = 12

# Both sizes have the same lease and duration, so grants and renewals grow tenfold.
SUITE = """name = "tablets"
[[cell]]
id = "bench"
system = "{system}"
workload = "tablets"
workload-params = {{ tablets = {tablets}, tablet-ttl = "100s" }}
time-limit = "{seconds}s"
faults = [{{ at = "{pause_at}s", fault = "freeze", target = "holder" }}]
"""


@dataclass
class Cost:
    """The controller's cost for one run, including its checkers and report."""

    cpu_s: float = 0
    peak_mb: float = 0


def watch(controller: "subprocess.Popen[bytes]") -> Cost:
    """Samples /proc until the controller exits. Its rusage would include the servers and clients."""
    cost, proc = Cost(), Path("/proc", str(controller.pid))
    while os.waitid(os.P_PID, controller.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
        for line in (proc / "status").read_text().splitlines():
            if line.startswith("VmHWM:"):
                cost.peak_mb = int(line.split()[1]) * 1024 / 1e6
        time.sleep(0.02)
    user, system = (proc / "stat").read_text().rpartition(")")[2].split()[11:13]
    cost.cpu_s = (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")
    return cost


def all_leased_s(history: Path) -> float:
    """When the last tablet got its first lease."""
    first: dict[str, int] = {}
    with history.open() as lines:
        for event in map(json.loads, lines):
            if (event.get("f"), event.get("type")) == ("acquire", "ok") and event["key"].startswith("T"):
                first.setdefault(event["key"], event["t"])
    return max(first.values()) / 1e9


def measure(schism: str, system: str, tablets: int, seconds: int) -> Cost:
    with tempfile.TemporaryDirectory() as name:
        suite, results, output = (Path(name, file) for file in ("suite.toml", "results", "output"))
        suite.write_text(SUITE.format(system=system, tablets=tablets, seconds=seconds, pause_at=seconds - 12))
        with output.open("w") as log:
            controller = subprocess.Popen([schism, "run", suite, "--results", results], stdout=log, stderr=log)
        cost = watch(controller)
        if controller.wait() != 0:
            raise SystemExit(f"{output.read_text()}\nthe run with {tablets} tablets did not pass")
        leased_s = all_leased_s(next(results.rglob("history.jsonl")))
    controller_cost = f"controller {cost.cpu_s:.1f} s of CPU and {cost.peak_mb:.0f} MB"
    print(f"{system}, {tablets} tablets: {controller_cost}; all leased after {leased_s:.1f} s", flush=True)
    return cost


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--schism", default="schism", help="the executable to measure")
    parser.add_argument("--system", choices=["etcd", "conclave"], default="etcd")
    parser.add_argument("--seconds", type=int, default=60, help="the time limit of each run")
    args = parser.parse_args()
    if args.seconds < 15:
        parser.error("--seconds must be at least 15")
    small, large = (measure(args.schism, args.system, tablets, args.seconds) for tablets in (1_000, 10_000))
    cpu, memory = large.cpu_s / small.cpu_s, large.peak_mb / small.peak_mb
    print(f"growth: CPU {cpu:.1f}-fold, memory {memory:.1f}-fold")
    if large.peak_mb >= MEMORY_MB_MAX or max(cpu, memory) > GROWTH_MAX:
        raise SystemExit(f"over the budget of {MEMORY_MB_MAX} MB and {GROWTH_MAX}-fold growth")


if __name__ == "__main__":
    main()
