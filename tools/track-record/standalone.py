#!/usr/bin/env -S python3 -B
"""Reproduce the two unconfirmed observations without schism: three servers on loopback, SIGSTOP and HTTP requests.

It takes the path of `etcd` or `vault`. Run it in a network namespace, so that its fixed ports are free and nothing
else is reachable:

    export ETCD=$(schism install etcd@3.5.30)/bin/etcd      # or hashicorp-vault@2.0.1, and bin/vault
    unshare -rn sh -c 'ip link set lo up && tools/track-record/standalone.py "$ETCD"'
"""

import argparse
import contextlib
import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from http.client import HTTPConnection, HTTPException
from itertools import pairwise
from pathlib import Path
from typing import Any

PORTS = (21000, 21010, 21020)
TTL_S, PAUSE_S = 5, 7

Servers = dict[int, subprocess.Popen[bytes]]


def send(port: int, path: str, body: object = None, token: str = "", timeout: float = 1) -> HTTPConnection:
    connection = HTTPConnection("127.0.0.1", port, timeout=timeout)
    data = None if body is None else json.dumps(body)
    connection.request("GET" if body is None else "POST", path, data, {"X-Vault-Token": token})
    return connection


def receive(connection: HTTPConnection) -> Any:
    with contextlib.closing(connection):
        response = connection.getresponse()
        if response.status not in (200, 204):
            raise HTTPException(response.status, response.read())
        return json.loads(response.read() or "true")


def call(port: int, path: str, body: object = None, token: str = "", timeout: float = 1) -> Any:
    return receive(send(port, path, body, token, timeout))


def until(attempt: Callable[[], Any]) -> Any:
    """Repeats an attempt until it returns a true value, for up to a minute."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError, HTTPException):
            if result := attempt():
                return result
        time.sleep(0.2)
    raise TimeoutError("the cluster did not respond as expected within a minute")


@contextlib.contextmanager
def paused(server: subprocess.Popen[bytes]) -> Iterator[None]:
    server.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.send_signal(signal.SIGCONT)


def etcd_flags(port: int, _directory: Path) -> list[str]:
    client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}"
    members = ",".join(f"{other}=http://127.0.0.1:{other + 1}" for other in PORTS)
    return [
        *(f"--name={port}", f"--initial-cluster={members}"),
        *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
        *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
    ]


def etcd_trial(servers: Servers, pause_leader: bool) -> bool:
    """Whether a lease is gone two seconds after a pause, although it was renewed during and after it."""

    def leads(port: int) -> bool:
        status = call(port, "/v3/maintenance/status", {})
        return bool(status.get("leader") == status["header"]["member_id"])

    leader = until(lambda: next(filter(leads, PORTS), None))
    via, follower = (port for port in PORTS if port != leader)
    lease = {"ID": until(lambda: call(via, "/v3/lease/grant", {"TTL": TTL_S}))["ID"]}

    def renew_for(seconds: float) -> list[tuple[float, float, bool]]:
        """When each answered renewal was sent and answered, and whether the lease existed."""
        answers, end = [], time.monotonic() + seconds
        while (sent := time.monotonic()) < end:
            with contextlib.suppress(OSError, HTTPException, KeyError):
                exists = "TTL" in call(via, "/v3/lease/keepalive", lease)["result"]
                answers.append((sent, time.monotonic(), exists))
            time.sleep(0.5)
        return answers

    with paused(servers[leader if pause_leader else follower]):
        answers = renew_for(PAUSE_S)
    answers += renew_for(2)
    return any(old[2] and not new[2] and new[1] < old[0] + TTL_S for old, new in pairwise(answers))


def vault_flags(port: int, directory: Path) -> list[str]:
    joins = "".join(f'retry_join {{ leader_api_addr = "http://127.0.0.1:{other}" }}\n' for other in PORTS)
    (config := directory / "vault.hcl").write_text(
        f'disable_mlock = true\napi_addr = "http://127.0.0.1:{port}"\ncluster_addr = "https://127.0.0.1:{port + 1}"\n'
        f'listener "tcp" {{\naddress = "127.0.0.1:{port}"\ntls_disable = true\n}}\n'
        f'storage "raft" {{\npath = "."\nnode_id = "{port}"\n{joins}}}\n'
    )
    return ["server", f"-config={config}"]


def vault_trial(servers: Servers, pause_leader: bool) -> bool:
    """Whether a paused server answers a read with a value that was overwritten before the read was sent."""
    until(lambda: call(PORTS[0], "/v1/sys/seal-status"))
    keys = call(PORTS[0], "/v1/sys/init", {"secret_shares": 1, "secret_threshold": 1}, timeout=60)
    token = keys["root_token"]
    for port in PORTS:
        until(lambda: not call(port, "/v1/sys/unseal", {"key": keys["keys"][0]}, timeout=10)["sealed"])  # noqa: B023 - called at once

    def voters() -> int:
        members = call(PORTS[0], "/v1/sys/storage/raft/configuration", token=token)["data"]["config"]["servers"]
        return sum(member["voter"] for member in members)

    until(lambda: voters() == len(PORTS))
    call(PORTS[0], "/v1/sys/mounts/kv", {"type": "kv"}, token, timeout=10)
    until(lambda: call(PORTS[0], "/v1/kv/x", {"v": "old"}, token))
    leader = until(lambda: next((port for port in PORTS if call(port, "/v1/sys/leader")["is_self"]), None))
    via, standby = (port for port in PORTS if port != leader)
    victim = leader if pause_leader else standby
    with paused(servers[victim]):
        until(lambda: call(via, "/v1/kv/x", {"v": "new"}, token))
        read = send(victim, "/v1/kv/x", token=token, timeout=10)
    try:
        return bool(receive(read)["data"]["v"] == "old")
    except (OSError, HTTPException):
        return False


def run_trial(program: Path, pause_leader: bool) -> bool:
    """One pause in a new cluster with default settings."""
    flags, trial = (vault_flags, vault_trial) if program.name == "vault" else (etcd_flags, etcd_trial)
    with contextlib.ExitStack() as stack:
        servers = {}
        for port in PORTS:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            # Vault's Snowflake driver may otherwise probe cloud metadata services.
            env = {"HOME": str(directory), "PATH": os.defpath, "SNOWFLAKE_DISABLE_PLATFORM_DETECTION": "true"}
            command = [str(program.absolute()), *flags(port, directory)]
            quiet = subprocess.DEVNULL
            server = subprocess.Popen(command, cwd=directory, env=env, stdout=quiet, stderr=quiet)
            servers[port] = stack.enter_context(server)
            stack.callback(server.kill)
        return trial(servers, pause_leader)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the path of `etcd` or `vault`")
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument("--control", action="store_true", help="pause a follower instead of the leader")
    args = parser.parse_args()
    hits = 0
    for run in range(1, args.runs + 1):
        hits += run_trial(args.program, not args.control)
        print(f"{args.program.name}: seen in {hits} of {run} runs", flush=True)


if __name__ == "__main__":
    main()
