#!/usr/bin/env -S python3 -B
"""Assesses the programs of tests/programs with `schism assess --app`.

Each must show the risk of its bug, and its twin, which the argument --fixed selects, must have no risk.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

PROGRAMS = Path(__file__).resolve().parents[2] / "tests/programs"
ZOOKEEPER_JAR = "/usr/share/java/zookeeper.jar"


@dataclass
class Program:
    cluster: str
    command: str
    works: str
    leads: str | None
    event: str
    """The event that shows the bug."""
    risk: str
    build: list[str] | None = None


ALL = {
    "checked-lock": Program("redis", "node checked-lock.js", r"wrote batch (\d+)", "got the lock", "app-pause", "done-twice"),
    "id-generator": Program(
        "postgres-lease", "/usr/bin/python3 id_generator.py", r"^id=(\d+)", "holding the lease", "app-pause", "two-leaders"
    ),
    "deadline": Program(
        "redis", "./reporter", "sent a report", None, "app-clock-isolation", "two-leaders", ["go", "build", "-C", "deadline", "-o", "../reporter"]
    ),
    "latch": Program(
        "zookeeper",
        f"java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp .:{ZOOKEEPER_JAR} Latch",
        "swept",
        "isLeader",
        "app-isolation",
        "two-leaders",
        ["javac", "-cp", ZOOKEEPER_JAR, "Latch.java"],
    ),
    "scheduled-job": Program("redis", "/usr/bin/python3 scheduled_job.py", r"mailed statement (\d+)", None, "app-pause", "done-twice"),
    "one-campaign": Program("redis", "sh one-campaign.sh", r"tick (\d+)", "elected", "app-pause", "no-recovery"),
}


def assess(schism: Path, program: Program, is_fixed: bool, options: list[str], directory: Path, results: Path) -> tuple[int, str, str]:
    """Returns the exit code, the output and the summary."""
    command = [str(schism), "assess", program.cluster, "--app", program.command + (" --fixed" if is_fixed else "")]
    command += ["--works", program.works, "--results", str(results), *options]
    if program.leads:
        command += ["--leads", program.leads]
    done = subprocess.run(command, cwd=directory, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    summaries = [json.dumps(json.loads(path.read_text())) for path in results.glob("*/latest/summary.json")]
    return done.returncode, done.stdout, "".join(summaries)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("schism", type=Path)
    parser.add_argument("name", choices=ALL)
    parser.add_argument("variant", choices=["bug", "twin"], help="the bug gets only its own event, and the twin all events")
    parser.add_argument("--results", type=Path, required=True, help="a directory for the assessment")
    arguments, options = parser.parse_known_args()
    program, is_fixed = ALL[arguments.name], arguments.variant == "twin"
    if not is_fixed:
        options += ["--event", program.event]
    started = time.monotonic()
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(shutil.copytree(PROGRAMS, Path(scratch) / "programs"))
        if program.build:
            subprocess.run(program.build, cwd=directory, check=True)
        code, output, summary = assess(arguments.schism.resolve(), program, is_fixed, options, directory, arguments.results.resolve())
    is_right = code == 0 if is_fixed else code == 1 and f"risk:{program.event}:{program.risk}" in summary
    print(output)
    print("right" if is_right else "WRONG", arguments.name, arguments.variant, f"exit code {code}, {time.monotonic() - started:.0f} s")
    return 0 if is_right else 1


if __name__ == "__main__":
    sys.exit(main())
