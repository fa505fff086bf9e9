#!/usr/bin/env python3
"""Show that a quorum of NATS servers accepts no write while a former leader discards its uncommitted entries.

Three servers run on loopback with default settings. The only faults are kills."""

import argparse
import json
import re
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from contextlib import suppress
from pathlib import Path
from typing import Any

CLIENT_PORTS = {"n1": 14231, "n2": 14232, "n3": 14233}
ALLOWED_S = 27  # three times the longest election timeout
GIVE_UP_S = 600


class Cluster:
    def __init__(self, server: str, directory: Path) -> None:
        self.server = server
        self.directory = directory
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, *names: str) -> None:
        routes = ", ".join(f"nats://127.0.0.1:{port + 2000}" for port in CLIENT_PORTS.values())
        for name in names:
            (config := self.directory / f"{name}.conf").write_text(
                f'server_name: {name}\nlisten: "127.0.0.1:{CLIENT_PORTS[name]}"\n'
                f'jetstream {{ store_dir: "{self.directory / name}" }}\n'
                f'cluster {{ name: c, listen: "127.0.0.1:{CLIENT_PORTS[name] + 2000}", routes: [{routes}] }}\n'
            )
            with (self.directory / f"{name}.log").open("w") as log:
                self.running[name] = subprocess.Popen([self.server, "--debug", "-c", config], stderr=log)

    def kill(self, *names: str) -> None:
        for name in names:
            self.running[name].kill()
            self.running.pop(name).wait()


def request(name: str, subject: str, body: object, timeout_s: float = 0.5) -> Any:
    """Returns the reply, or an empty one after a timeout."""
    inbox = f"_INBOX.{uuid.uuid4().hex}"
    data = json.dumps(body)
    publish = f"PUB {subject} {inbox} {len(data)}\r\n{data}\r\n"
    with suppress(OSError), socket.create_connection(("127.0.0.1", CLIENT_PORTS[name]), timeout_s) as connection:
        connection.sendall(f'CONNECT {{"verbose":false}}\r\nSUB {inbox} 1\r\n{publish}'.encode())
        return json.loads(next((line for line in connection.makefile() if line.startswith("{")), "{}"))
    return {}


def repeat_until_served(name: str, subject: str, body: object) -> Any:
    deadline = time.monotonic() + GIVE_UP_S
    while not (reply := request(name, subject, body)) or "error" in reply:
        if time.monotonic() > deadline:
            sys.exit(f"{name} did not serve {subject} within {GIVE_UP_S} s: {reply}")
        time.sleep(0.1)
    return reply


def write_and_find_leader(name: str, writes: int) -> str:
    for value in range(writes):
        repeat_until_served(name, "events", value)
    return str(repeat_until_served(name, "$JS.API.STREAM.INFO.events", {})["cluster"]["leader"])


def measure_outage_s(cluster: Cluster, uncommitted: int) -> float:
    cluster.start(*CLIENT_PORTS)
    repeat_until_served("n1", "$JS.API.STREAM.CREATE.events", {"name": "events", "num_replicas": 3})
    former = write_and_find_leader("n1", 10)
    others = [name for name in CLIENT_PORTS if name != former]
    time.sleep(2)  # lets both followers store the stream
    cluster.kill(*others)
    for value in range(uncommitted):
        request(former, "events", value, 0.05)
    cluster.kill(former)
    print(f"{former} led, and received {uncommitted} writes without a quorum")

    cluster.start(*others)
    successor = write_and_find_leader(others[0], uncommitted + 40)
    cluster.kill(successor)
    [survivor] = cluster.running
    print(f"{successor} took over, committed {uncommitted + 40} writes, and was killed")

    cluster.start(former)
    began = time.monotonic()
    repeat_until_served(survivor, "events", 0)
    outage_s = time.monotonic() - began
    log = (cluster.directory / f"{former}.log").read_text()
    for at, message in re.findall(r"(\d\d:\d\d:\d\d\.\d).* S-R3F-\S+ (Truncating and repairing .*)", log):
        print(f"  {at} {former}: {message}")
    print(f"{former} and {survivor} accepted a write after {outage_s:.1f} s")
    return outage_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", help="the path of nats-server")
    parser.add_argument("--uncommitted", type=int, default=20, help="the writes that get no quorum; 0 is the control")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(options.server, Path(directory))
        try:
            outage_s = measure_outage_s(cluster, options.uncommitted)
        finally:
            cluster.kill(*cluster.running)
    if outage_s > ALLOWED_S:
        sys.exit(f"BUG: a connected majority accepted no write for more than {ALLOWED_S} s")


if __name__ == "__main__":
    main()
