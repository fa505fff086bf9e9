#!/usr/bin/env python3
"""Measure fault injection with the cells of faults.toml. Needs etcd and /dev/fuse."""

import argparse
import json
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

SUITE = Path(__file__).with_suffix(".toml")


@dataclass
class Bench:
    schism: str
    results: Path

    def start(self, cell: str, *options: str) -> "subprocess.Popen[bytes]":
        command = [self.schism, "run", str(SUITE), "--cell", cell, "--results", str(self.results), *options]
        with (self.results / "output.log").open("a") as log:
            return subprocess.Popen(command, stdout=log, stderr=log)

    def run(self, cell: str, *options: str) -> list[Path]:
        """Runs a cell, and returns the directories of its runs."""
        before = set(self.results.rglob("result.json"))
        self.start(cell, *options).wait()
        runs = [path.parent for path in set(self.results.rglob("result.json")) - before]
        if not runs:
            raise SystemExit(f"{cell} did not run: see {self.results}/output.log")
        return runs

    def leftovers(self) -> int:
        """Counts the processes that work or see a mount under the results. Network rules die with the switch process."""
        count = 0
        for process in Path("/proc").glob("[0-9]*"):
            try:
                text = str((process / "cwd").readlink()) + (process / "mountinfo").read_text()
                count += str(self.results) in text + (process / "cmdline").read_text(errors="replace")
            except OSError:
                continue
        return count


def events(run: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (run / "history.jsonl").read_text().splitlines()[1:]]


def result(run: Path) -> Any:
    return json.loads((run / "result.json").read_text())


def disk(bench: Bench) -> str:
    def puts(cell: str) -> float:
        return sum(event["type"] == "ok" and 1e9 <= event["t"] < 7e9 for event in events(bench.run(cell)[0])) / 6

    pairs = [(puts("disk/fuse"), puts("disk/native")) for _ in range(3)]
    fuse, native = sorted(pairs, key=lambda pair: pair[0] / pair[1])[1]
    return f"{fuse:.0f} puts/s on FUSE, {native:.0f} native: {fuse / native:.2f} (median of 3 pairs)"


def armed(bench: Bench) -> str:
    def cpu_per_operation(cell: str) -> float:
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        operations = sum(event["type"] == "ok" for event in events(bench.run(cell)[0]))
        return float(sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before) / operations

    ratios = sorted(cpu_per_operation("function/armed") / cpu_per_operation("function/none") for _ in range(3))
    return "CPU with a function that is not called, against none: " + ", ".join(f"{ratio:.2f}" for ratio in ratios)


def trigger(bench: Bench) -> str:
    nemesis = [event for event in events(bench.run("trigger")[0]) if event["p"] == "nemesis"]
    pauses = [event for event in nemesis if event["value"]["phase"] == "begin" and event["value"]["verified"]]
    ms = [(event["t"] - event["value"]["trigger"]["at_ns"]) / 1e6 for event in pauses]
    return f"event to verified pause: median {statistics.median(ms):.1f} ms, maximum {max(ms):.1f} ms, {len(ms)} pauses"


def barrier(bench: Bench) -> str:
    runs = bench.run("barrier", "--repeat=50", "--jobs=7")
    verdicts = [{(checked["name"], checked["verdict"]) for checked in result(run)["properties"]} for run in runs]
    return f"stale write in {sum(('stale-writes', 'invalid') in one for one in verdicts)} of {len(runs)} runs"


def random(bench: Bench) -> str:
    faults = [fault for run in bench.run("random", "--repeat=4", "--jobs=4") for fault in result(run)["faults"]]
    verified, healed = (sum(fault[field] for fault in faults) for field in ("landed", "healed"))
    kinds = len({fault["fault"] for fault in faults})
    return f"{len(faults)} faults of {kinds} kinds: {verified} verified, {healed} healed; {bench.leftovers()} leftovers"


def sigkill(bench: Bench) -> str:
    controller = bench.start("random", "--repeat=4", "--jobs=4")
    time.sleep(25)
    before = bench.leftovers()
    controller.kill()
    controller.wait()
    time.sleep(5)
    return f"{before} processes before SIGKILL of the controller, {bench.leftovers()} after"


def main() -> None:
    measurements: dict[str, Callable[[Bench], str]] = {f.__name__: f for f in (disk, armed, trigger, barrier, random, sigkill)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("measurements", nargs="+", choices=list(measurements))
    parser.add_argument("--schism", default="schism", help="the binary to use")
    args = parser.parse_args()
    bench = Bench(args.schism, Path(tempfile.mkdtemp(prefix="schism-faults-")))
    print(f"results in {bench.results}")
    for name in args.measurements:
        print(f"{name}: {measurements[name](bench)}", flush=True)


if __name__ == "__main__":
    main()
