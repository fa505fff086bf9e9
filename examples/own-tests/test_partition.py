"""A test that controls the faults itself. After `pip install clients/python`, run it with `pytest test_partition.py`."""

import contextlib
import time

import etcd
import pytest


def eventually(action):
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if result := action():
                return result
        time.sleep(0.1)
    pytest.fail("no success within 30 s")


@pytest.mark.schism("etcd")
def test_an_isolated_leader_serves_only_stale_reads(schism_cluster):
    endpoints, leader = schism_cluster.endpoints(), eventually(schism_cluster.leader)
    isolated = endpoints.pop(leader)

    schism_cluster.fault(f"cut:{leader}")
    revision = eventually(lambda: etcd.write(next(iter(endpoints.values()))))
    assert eventually(lambda: etcd.read(isolated, serializable=True) < revision)
    with pytest.raises(OSError):
        etcd.read(isolated)

    schism_cluster.heal()
    assert eventually(lambda: etcd.read(isolated)) >= revision
