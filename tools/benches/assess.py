#!/usr/bin/env python3
"""Times an assessment of each product, without remedies and margins. Exits 1 if one exceeds its budget or has no verdict.

usage: tools/benches/assess.py [SCHISM [DEPLOYMENT...]]
"""

import subprocess
import sys
import tempfile
import time
from pathlib import Path

DEPLOYMENTS = Path(__file__).resolve().parents[2] / "tests/deployments"
BUDGETS_S = {"etcd-static-pods": 180, "zookeeper-kafka": 480, "sentinel-tls-acl": 480, "nats-per-server": 480, "patroni-kubernetes": 1200}
OPTIONS = {"nats-per-server": ["--server-version", "2.15.1"]}


def meets_budget(schism: str, name: str) -> bool:
    with tempfile.TemporaryDirectory() as results:
        command = [schism, "assess", str(DEPLOYMENTS / name), "--no-remedies", "--results", results, *OPTIONS.get(name, [])]
        started = time.monotonic()
        ended = subprocess.run(command, capture_output=True, text=True, check=False)
        took_s = time.monotonic() - started
    headline = ended.stdout.strip().partition("\n")[0] or ended.stderr
    print(f"{name}: {took_s:.0f} s of {BUDGETS_S[name]}; {headline}", flush=True)
    return ended.returncode in (0, 1) and took_s <= BUDGETS_S[name]


def main(schism: str = "schism", *names: str) -> int:
    if not set(names) <= set(BUDGETS_S):
        sys.exit(f"choose from: {', '.join(BUDGETS_S)}")
    results = [meets_budget(schism, name) for name in names or BUDGETS_S]
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
