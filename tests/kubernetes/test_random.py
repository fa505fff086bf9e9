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


def test_random_faults_are_verified_and_healed_or_cut_short(install):
    etcd, counts = install("etcd"), Counter()
    (etcd.directory / "suite.toml").write_text(SUITE)
    while counts.total() < int(os.environ.get("RANDOM_FAULTS", "20")):
        etcd.wait_until_ready()
        run = etcd.start("run", "suite.toml")
        output = run.communicate()[0]
        assert run.returncode in (0, 3), output
        for fault in etcd.result()["faults"]:
            if fault.get("begin_ms") is not None:
                assert fault["healed"] and (fault["landed"] or fault["evidence"].startswith("cut short")), fault
                counts[fault["fault"], "verified" if fault["landed"] else "cut short"] += 1
    print(sorted(counts.items()))
