"""A pytest plugin whose fixture starts a cluster with `schism up`, and lets a test inject faults.

    @pytest.mark.schism("etcd", "--nodes", "5")     # the arguments of `schism up`
    def test_failover(schism_cluster):
        schism_cluster.fault("cut:leader")
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

SCHISM = os.environ.get("SCHISM", "schism")


class Cluster:
    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def _run(self, *arguments: str) -> Any:
        command = [SCHISM, *arguments, "--json", "--dir", str(self._directory)]
        done = subprocess.run(command, check=False, capture_output=True, text=True)
        if done.returncode != 0:
            pytest.fail(f"schism {arguments[0]} exited with {done.returncode}: {done.stderr or done.stdout}")
        return json.loads(done.stdout)

    def fault(self, fault: str) -> Any:
        """Returns once the fault is verified."""
        return self._run("fault", fault)

    def heal(self) -> Any:
        """Returns once every fault is healed and the cluster is ready. Fails the test if a server has crashed."""
        return self._run("heal")

    def leader(self) -> str | None:
        return self._run("status")["leader"]

    def endpoints(self) -> dict[str, str]:
        """The loopback address of each server."""
        return {node["name"]: node["endpoint"] for node in self._run("status")["nodes"] if node["endpoint"]}


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "schism(system, *arguments): the cluster that `schism_cluster` starts")


@pytest.fixture
def schism_cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A running cluster of the system that the test's `schism` marker names."""
    marker = request.node.get_closest_marker("schism")
    arguments = marker.args if marker else ()
    if not arguments:
        pytest.fail('name the system to start, as in @pytest.mark.schism("etcd")')
    directory = tmp_path_factory.mktemp("schism")
    command = [SCHISM, "up", *map(str, arguments), "--publish", "--dir", str(directory)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as up:
        try:
            assert any("is ready" in line for line in up.stdout or ()), "the cluster did not start"
            yield Cluster(directory)
        finally:
            up.terminate()
    assert up.returncode != 1, "a server crashed, logged a fatal error or did not recover: see the captured stderr"
    assert up.returncode == 0, "the cluster was not healed and stopped"
