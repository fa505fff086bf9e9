"""A pytest fixture that starts a cluster with `schism up`, and lets a test inject faults."""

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


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    command = [SCHISM, "up", "etcd", "--publish", "--dir", str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as up:
        try:
            assert any("is ready" in line for line in up.stdout or ()), "the cluster did not start"
            yield Cluster(tmp_path)
        finally:
            up.terminate()
    assert up.returncode != 1, "a server crashed, logged a fatal error or did not recover: see the captured stderr"
    assert up.returncode == 0, "the cluster was not healed and stopped"
