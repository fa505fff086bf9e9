"""Random faults, with pod replacement. RANDOM_FAULTS sets how many."""

import os
from collections import Counter

SUITE = """name = "random"
[[cell]]
id = "register"
system = "etcd"
workload = "register"
time-limit = "2m"
settle = "60s"
random-faults = { faults = ["cut", "freeze", "lossy", "clock", "kill", "delete-pod", "evict"], version = 4 }
"""


def classify(fault, faults, restarts):
    """Packet loss cannot be measured on links that a partition cuts, and a liveness probe may stop a fault's target."""
    if fault["landed"]:
        return "verified"
    if fault["evidence"].startswith("cut short"):
        return "cut short"
    if fault["evidence"].endswith(("is not running", "no process is running")):
        # The kubelet delays a restart, and reports an exit late.
        near = [it["node"] for it in restarts if -60_000 < it["t"] / 1e6 - fault["end_ms"] < 20_000]
        assert any(node in fault["evidence"] for node in near), (fault, restarts)
        return "target restarting"
    assert "other faults cut all its links" in fault["evidence"], fault
    partitions = [other for other in faults if other["fault"] == "cut"]
    assert any(cut["begin_ms"] <= fault["end_ms"] and fault["begin_ms"] <= cut["end_ms"] for cut in partitions), faults
    return "masked"


def test_random_faults_are_healed_and_verified_unless_something_interferes(install):
    etcd, counts = install("etcd"), Counter()
    (etcd.directory / "suite.toml").write_text(SUITE)
    while counts.total() < int(os.environ.get("RANDOM_FAULTS", "20")):
        etcd.wait_until_ready()
        run = etcd.start("run", "suite.toml")
        output = run.communicate()[0]
        assert run.returncode in (0, 3), output
        faults = [fault for fault in etcd.result()["faults"] if fault.get("begin_ms") is not None]
        restarts = [it for it in etcd.events() if it["f"] == "expected-exit" and "liveness" in it["value"]["excuse"]]
        for fault in faults:
            assert fault["healed"], fault
            counts[fault["fault"], classify(fault, faults, restarts)] += 1
    print(sorted(counts.items()))
