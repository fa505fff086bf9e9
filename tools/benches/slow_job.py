#!/usr/bin/env python3
"""Times the assessment of a job that runs each minute under a lease of 30 s. Exits 1 if a budget is missed."""

import argparse
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

PROGRAM = Path(__file__).resolve().parents[2] / "tests/programs/minute_job.py"
TOTAL_S_MAX = 15 * 60
ESTIMATE_ERROR_MAX = 1 / 3
INTERRUPT_S_MAX = 5
ESTIMATE = re.compile(r"will take about (?:(\d+)m)?(?:(\d+)s)?")


def start(schism: Path, directory: Path) -> subprocess.Popen[str]:
    command = [str(schism), "assess", "redis", "--system-param", "appendonly=yes", "--system-param", "appendfsync=always"]
    command += ["--app", f"/usr/bin/python3 {PROGRAM.name}", "--works", r"billed minute (\d+)"]
    return subprocess.Popen(command, cwd=directory, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def time_interrupt(schism: Path, directory: Path) -> float:
    """Interrupts an assessment while it waits for the next job."""
    with start(schism, directory) as process:
        time.sleep(20)
        interrupted = time.monotonic()
        process.send_signal(signal.SIGINT)
        process.communicate()
    return time.monotonic() - interrupted


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("schism", type=Path)
    schism = parser.parse_args().schism.resolve()
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch)
        shutil.copy(PROGRAM, directory)
        started = time.monotonic()
        with start(schism, directory) as process:
            output, _ = process.communicate()
        total_s = time.monotonic() - started
        interrupt_s = time_interrupt(schism, directory)
    print(output)
    found = ESTIMATE.search(output)
    estimate_s = 60 * int(found[1] or 0) + int(found[2] or 0) if found else 0
    print(f"exit code {process.returncode}; {total_s:.0f} s, estimated as {estimate_s} s; Ctrl-C ends it in {interrupt_s:.1f} s")
    is_on_time = total_s <= TOTAL_S_MAX and abs(total_s - estimate_s) <= ESTIMATE_ERROR_MAX * estimate_s
    return 0 if process.returncode == 0 and is_on_time and interrupt_s <= INTERRUPT_S_MAX else 1


if __name__ == "__main__":
    sys.exit(main())
