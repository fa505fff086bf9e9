#!/usr/bin/env python3
"""Times `schism plan` on matrices of 1,000 and 10,000 cells. Exits 1 if it is over budget or not linear.

Times are CPU times, and the budget is a ratio to a fixed computation, so that it applies on any host.

usage: tools/benches/plan.py [SCHISM]
"""

import resource
import subprocess
import sys
import tempfile
import time
import zlib
from pathlib import Path

# 10,000 cells may take this many times as long as the reference. They took 7.4 times as long on a 2.0 GHz Xeon.
BUDGET = 12.0
# Ten times the cells may take this many times as long.
GROWTH_MAX = 15.0
HEAD = 'name = "big"\n[defaults]\nsystem = "conclave"\nworkload = "register"\nfaults = [{ fault = "kill" }]\n'


def reference_seconds() -> float:
    """The fastest of three compressions of a fixed text."""
    text = b"".join(b"%d " % (number * number) for number in range(300_000))
    times = []
    for _ in range(3):
        start = time.process_time()
        zlib.compress(text, 6)
        times.append(time.process_time() - start)
    return min(times)


def seconds_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def seconds(schism: str, tables: int) -> float:
    """The fastest of three plans of a matrix with this many tables of ten entries."""
    table = "[[matrix]]\n" + "".join(f"k{number} = {{ seed = {number} }}\n" for number in range(10))
    with tempfile.TemporaryDirectory() as directory:
        suite = Path(directory, "big.toml")
        suite.write_text(HEAD + table * tables)
        times = []
        for _ in range(3):
            start = seconds_of_children()
            subprocess.run([schism, "plan", str(suite)], check=True, capture_output=True)
            times.append(seconds_of_children() - start)
    return min(times)


def main() -> int:
    schism = sys.argv[1] if len(sys.argv) > 1 else "target/release/schism"
    small, large = seconds(schism, 3), seconds(schism, 4)
    ratio = large / reference_seconds()
    print(f"1,000 cells: {small:.2f} s; 10,000 cells: {large:.2f} s, or {large / small:.1f} times as long (limit {GROWTH_MAX})")
    print(f"10,000 cells take {ratio:.1f} times as long as the reference (budget {BUDGET})")
    return int(ratio > BUDGET or large > GROWTH_MAX * small)


if __name__ == "__main__":
    sys.exit(main())
