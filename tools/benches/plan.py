#!/usr/bin/env python3
"""Times `schism plan` on matrices of 1,000 and 10,000 cells. Exits 1 if it is over budget or not linear.

usage: tools/benches/plan.py [SCHISM]
"""

import subprocess
import sys
import tempfile
import time
from pathlib import Path

BUDGET_S = 2.0
# Ten times the cells may take this many times as long.
GROWTH_MAX = 15.0
HEAD = 'name = "big"\n[defaults]\nsystem = "conclave"\nworkload = "register"\nfaults = [{ fault = "kill" }]\n'


def seconds(schism: str, tables: int) -> float:
    """The fastest of three plans of a matrix with this many tables of ten entries."""
    table = "[[matrix]]\n" + "".join(f"k{number} = {{ seed = {number} }}\n" for number in range(10))
    with tempfile.TemporaryDirectory() as directory:
        suite = Path(directory, "big.toml")
        suite.write_text(HEAD + table * tables)
        times = []
        for _ in range(3):
            start = time.perf_counter()
            subprocess.run([schism, "plan", str(suite)], check=True, capture_output=True)
            times.append(time.perf_counter() - start)
    return min(times)


def main() -> int:
    schism = sys.argv[1] if len(sys.argv) > 1 else "target/release/schism"
    small, large = seconds(schism, 3), seconds(schism, 4)
    print(f"1,000 cells: {small:.2f} s; 10,000 cells: {large:.2f} s (budget {BUDGET_S} s); ratio {large / small:.1f}")
    return int(large > BUDGET_S or large > GROWTH_MAX * small)


if __name__ == "__main__":
    sys.exit(main())
