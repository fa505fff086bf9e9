#!/usr/bin/env python3
"""Runs suites/soak.toml again and again on a machine that treats it badly, and counts what came out.

    tools/soak.py [--rounds N] [--under CONDITION,...] [--suite FILE] [--schism PROGRAM]

Conditions, one after the other, N rounds under each:

    quiet     nothing
    starved   all of it together gets 5 to 100 % of one processor, another share every few seconds
    paused    all of it stands still for up to 6 s, now and then (a closed laptop, `docker pause`)
    squeezed  memory for its files is scarce
    crowded   other programs want the processors, too

They are made with control groups, version 1 or 2, and so need root. A violation that a correct cell
(`correct/...`) reports makes the soak fail, and so does a planted mistake that is not found once in
five rounds or more under a condition.
"""

import argparse
import collections
import contextlib
import glob
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
import tempfile
import threading

ROOT = pathlib.Path("/sys/fs/cgroup")
ENOUGH_ROUNDS = 5
CONDITIONS = ["quiet", "starved", "paused", "squeezed", "crowded"]
PERIOD_US = 100_000


class Group:
    """A control group of the whole soak, whatever the version of control groups."""

    def __init__(self):
        self.is_v2 = (ROOT / "cgroup.controllers").exists()
        name = f"schism-soak-{os.getpid()}"
        kinds = [""] if self.is_v2 else ["cpu", "freezer", "memory"]
        self.paths = {kind: ROOT / kind / name for kind in kinds}
        if self.is_v2:
            (ROOT / "cgroup.subtree_control").write_text("+cpu +memory")
        for path in self.paths.values():
            path.mkdir()

    def join(self):
        """Takes in the process that calls it."""
        for path in self.paths.values():
            (path / "cgroup.procs").write_text(str(os.getpid()))

    def write(self, kind, old, new):
        """Writes a setting: `old` is file and text in version 1, `new` in version 2."""
        file, text = new if self.is_v2 else old
        (self.paths["" if self.is_v2 else kind] / file).write_text(text)

    def share(self, percent):
        quota = PERIOD_US * percent // 100 if percent else -1
        text = f"{quota if percent else 'max'} {PERIOD_US}"
        self.write("cpu", ("cpu.cfs_quota_us", str(quota)), ("cpu.max", text))

    def freeze(self, frozen):
        state = "FROZEN" if frozen else "THAWED"
        self.write("freezer", ("freezer.state", state), ("cgroup.freeze", str(int(frozen))))

    def memory(self, megabytes):
        limit = megabytes << 20 if megabytes else -1
        soft = str(limit) if megabytes else "max"
        self.write("memory", ("memory.soft_limit_in_bytes", str(limit)), ("memory.high", soft))

    def remove(self):
        self.freeze(False)
        for path in self.paths.values():
            with contextlib.suppress(OSError):
                path.rmdir()


def harass(condition, group, over, dice):
    """Makes the condition last until the round is over."""
    neighbours = []
    if condition == "squeezed":
        group.memory(256)
    if condition == "crowded":
        busy = [sys.executable, "-c", "while True: pass"]
        neighbours = [subprocess.Popen(busy) for _ in range(3 * (os.cpu_count() or 1))]
    try:
        while not over.wait(dice.uniform(1, 4)):
            if condition == "starved":
                group.share(dice.choice([5, 10, 20, 40, 70, 100]))
            if condition == "paused":
                group.freeze(True)
                over.wait(dice.uniform(0.3, 6))
                group.freeze(False)
    finally:
        for neighbour in neighbours:
            neighbour.kill()
            neighbour.wait()
        group.freeze(False)
        group.share(None)
        group.memory(None)


def run(arguments, results, group, condition, seed):
    """One round; returns the results of its cells."""
    over = threading.Event()
    dice = random.Random(seed)
    before = set(glob.glob(f"{results}/*/2*/summary.json"))
    command = [arguments.schism, "run", arguments.suite, "--seed", str(seed), "--results", results]
    with open(os.path.join(results, "log"), "a", encoding="utf8") as log:
        joins = group.join if group else None
        running = subprocess.Popen(command, stdout=log, stderr=log, preexec_fn=joins)
        trouble = threading.Thread(target=harass, args=(condition, group, over, dice))
        if group and condition != "quiet":
            trouble.start()
        try:
            running.wait()
        finally:
            over.set()
            if trouble.is_alive():
                trouble.join()
    nights = set(glob.glob(f"{results}/*/2*/summary.json")) - before
    if not nights:
        sys.exit(f"the suite did not run: see {results}/log")
    return json.loads(pathlib.Path(nights.pop()).read_text(encoding="utf8"))["cells"]


def main():
    """Runs all rounds and prints a table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--under", default=",".join(CONDITIONS))
    parser.add_argument("--suite", default=pathlib.Path(__file__).parent / "../suites/soak.toml")
    parser.add_argument("--schism", default="target/release/schism")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    under = arguments.under.split(",")
    if unknown := set(under) - set(CONDITIONS):
        parser.error(f"unknown condition {', '.join(unknown)}; known: {', '.join(CONDITIONS)}")
    # A frozen group must be thawed, or its processes cannot even be killed.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    results = tempfile.mkdtemp(prefix="schism-soak-")
    group = None if under == ["quiet"] else Group()
    counts = {condition: collections.Counter() for condition in under}
    wrong = []
    try:
        for condition in under:
            planted = collections.Counter()
            for number in range(arguments.rounds):
                for cell in run(arguments, results, group, condition, arguments.seed + number):
                    name, outcome = cell["cell"], cell["outcome"]
                    if name.startswith("planted/"):
                        planted[name] += outcome == "violation"
                        counts[condition]["planted, found" if outcome == "violation" else "planted, missed"] += 1
                        continue
                    counts[condition][outcome] += 1
                    if outcome == "violation":
                        wrong.append(f"{condition}, seed {arguments.seed + number}: {name}: {cell['sentence']}")
            if arguments.rounds >= ENOUGH_ROUNDS:
                wrong += [f"{condition}: {name} was never found" for name, found in planted.items() if not found]
            print(f"{condition:9}", ", ".join(f"{what} {n}" for what, n in sorted(counts[condition].items())), flush=True)
    finally:
        if group:
            group.remove()
    for line in wrong:
        print("WRONG:", line)
    print("results in", results)
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
