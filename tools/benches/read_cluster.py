#!/usr/bin/env python3
"""Times the reading of five running members over SSH, for each product. Exits 1 if one exceeds the budget. Needs root.

usage: tools/benches/read_cluster.py [SCHISM [PRODUCT...]]
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[2] / "tests/cli"
BUDGET_S = 10
HOSTS = range(2, 7)
# The time in which a cluster forms. Reading one that has not gives a warning, which fails the benchmark.
START_S = {"etcd": 5, "sentinel": 15, "nats": 10, "zookeeper": 15, "patroni": 60}


def meets_budget(schism: str, product: str, home: Path) -> bool:
    for name in ("host", "key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / name], check=True)
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    with subprocess.Popen([*unshare, "sh", SCRIPTS / "machines.sh", home], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as lab:
        assert lab.stdout and lab.stdout.readline() == b"ready\n"
        enter = ["nsenter", "-t", Path(f"/proc/{lab.pid}/task/{lab.pid}/children").read_text().strip()]
        for host in HOSTS:
            start = ["sh", str(SCRIPTS / "running.sh"), product, str(HOSTS[-1])]
            subprocess.run([*enter, "-m", "-n", "-p", "ip", "netns", "exec", f"m{host}", *start], check=True)
        time.sleep(START_S[product])
        options = f"-F none -i {home}/key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"
        (home / "ssh").write_text(f'#!/bin/sh\nexec {" ".join(enter)} -n /usr/bin/ssh {options} "$@"\n')
        (home / "ssh").chmod(0o755)
        command = [schism, "init", str(home / "copy"), "--from", *(f"ssh://eve@10.77.0.{host}" for host in HOSTS)]
        environment = {**os.environ, "PATH": f"{home}:{os.environ['PATH']}"}
        started = time.monotonic()
        ended = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        took_s = time.monotonic() - started
    output = ended.stdout + ended.stderr
    is_whole = ended.returncode == 0 and "no pass:" not in output
    print(f"{product}: {took_s:.1f} s of {BUDGET_S}" + ("" if is_whole else f"\n{output}"), flush=True)
    return is_whole and took_s <= BUDGET_S


def main(schism: str = "schism", *products: str) -> int:
    if not set(products) <= set(START_S):
        sys.exit(f"choose from: {', '.join(START_S)}")
    results = []
    for product in products or START_S:
        with tempfile.TemporaryDirectory() as home:
            results.append(meets_budget(schism, product, Path(home)))
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
