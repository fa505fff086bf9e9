#!/usr/bin/env python3
"""Compares probed outages and lost writes with what the servers of timed-failover/ logged. Exits 1 if they disagree.

usage: tools/benches/impact.py [SCHISM [RUNS]]
"""

import json
import statistics
import subprocess
import sys
import tempfile
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

ERROR_MAX_MS = 150
SYSTEM = Path(__file__).resolve().parent / "timed-failover"


def logged(run: Path, server: str) -> dict[str, list[Any]]:
    facts = defaultdict(list)
    for log in (run / "nodes" / server).glob("*.log"):
        for line in log.read_text().splitlines():
            if line.startswith("truth "):
                _, what, value = line.split(" ", 2)
                facts[what].append(json.loads(value))
    return facts


def errors(schism: str, number: int) -> tuple[float, int]:
    """By how much one run overstates its outage, in milliseconds, and its lost writes."""
    fault = ("kill", "pause")[number % 2]
    with tempfile.TemporaryDirectory() as results:
        command = [schism, "run", "--system", str(SYSTEM), "--workload", "set", "--probe", "--results", results]
        command += ["--fault", f"{fault}:leader", "--time-limit", "8s", "--system-param", f"delay={700 + number * 337 % 2500}ms"]
        subprocess.run(command, capture_output=True, check=False)
        [result] = Path(results, "adhoc/latest").glob("*/result.json")
        [impact] = json.loads(result.read_text())["impact"]
        old, new = logged(result.parent, "n1"), logged(result.parent, "n2")
        events = [json.loads(line) for line in result.with_name("history.jsonl").read_text().splitlines()[1:]]
    [promoted], [kept] = new["promoted"], new["kept"]
    outage_ms = 1000 * (promoted - max(time for time in old["alive"] if time < promoted))
    # A fault may strike between a write and its reply, so only the clients know what was acknowledged.
    acknowledged = {event["value"] for event in events if event["f"] == "add" and event["type"] == "ok"}
    lost = sum(value in acknowledged and value not in kept.get(key, []) for key, value in old["added"])
    measured_ms, measured_lost = impact["outage"]["ms"], impact["lost_writes"]
    print(f"{fault}: {measured_ms} ms for {outage_ms:.0f} ms, {measured_lost} lost for {lost}", flush=True)
    return measured_ms - outage_ms, measured_lost - lost


def main() -> int:
    schism = sys.argv[1] if len(sys.argv) > 1 else "target/release/schism"
    runs = int(sys.argv[2]) if len(sys.argv) > 2 else 50
    with ThreadPoolExecutor(4) as pool:
        found = list(pool.map(lambda number: errors(schism, number), range(runs)))
    times = [abs(ms) for ms, _ in found]
    exact = sum(lost == 0 for _, lost in found)
    print(f"error of the outage: median {statistics.median(times):.0f} ms, at most {max(times):.0f} ms (budget {ERROR_MAX_MS} ms)")
    print(f"lost writes are exact in {exact} of {runs} runs")
    return int(max(times) > ERROR_MAX_MS or exact < runs)


if __name__ == "__main__":
    sys.exit(main())
