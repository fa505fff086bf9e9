#!/usr/bin/env python3
"""Show that NATS refuses a conditional write and stores it. Usage: reproduce.py NATS_SERVER [--control]

Three servers run on loopback, and strace delays the syncs of the stream's leader. The control pauses that leader instead."""

import json
import signal
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from contextlib import ExitStack
from pathlib import Path
from typing import Any

CLIENT_PORTS = {"n1": 14221, "n2": 14222, "n3": 14223}
STALL_S = 20


def start(server: str, name: str, directory: Path) -> "subprocess.Popen[bytes]":
    routes = ", ".join(f"nats://127.0.0.1:{port + 2000}" for port in CLIENT_PORTS.values())
    (config := directory / f"{name}.conf").write_text(
        f'server_name: {name}\nlisten: "127.0.0.1:{CLIENT_PORTS[name]}"\n'
        f'jetstream {{ store_dir: "{directory / name}", sync_interval: always }}\n'
        f'cluster {{ name: c, listen: "127.0.0.1:{CLIENT_PORTS[name] + 2000}", routes: [{routes}] }}\n'
    )
    return subprocess.Popen([server, "-c", config], stderr=subprocess.DEVNULL)


def replies(name: str, subject: str, body: object, header: str = "") -> list[dict[str, Any]]:
    """Sends one request, and returns every reply that arrives within half a second."""
    inbox, head, data = f"_INBOX.{uuid.uuid4().hex}", f"NATS/1.0\r\n{header}\r\n", json.dumps(body)
    request = f"HPUB {subject} {inbox} {len(head)} {len(head) + len(data)}\r\n{head}{data}\r\n"
    found: list[dict[str, Any]] = []
    try:
        with socket.create_connection(("127.0.0.1", CLIENT_PORTS[name]), timeout=0.5) as connection:
            connection.sendall(f'CONNECT {{"headers":true,"verbose":false}}\r\nSUB {inbox} 1\r\n{request}'.encode())
            for line in connection.makefile():
                if line.startswith("{"):
                    found.append(json.loads(line))
    except OSError:
        pass
    return found


def write(name: str, value: int, revision: int) -> list[dict[str, Any]]:
    return replies(name, "kv.key", value, f"Nats-Expected-Last-Subject-Sequence: {revision}\r\n")


def wait_for_stream(name: str, former_leader: str = "") -> dict[str, Any]:
    for _ in range(60):
        if not former_leader:
            replies(name, "$JS.API.STREAM.CREATE.kv", {"name": "kv", "subjects": ["kv.>"], "num_replicas": 3})
        for reply in replies(name, "$JS.API.STREAM.INFO.kv", {}):
            if reply.get("cluster", {}).get("leader", former_leader) != former_leader:
                return reply
        time.sleep(0.2)
    sys.exit("the stream has no leader")


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:

        def own(process: "subprocess.Popen[bytes]") -> "subprocess.Popen[bytes]":
            stack.callback(process.wait)
            stack.callback(process.kill)
            return process

        servers = {name: own(start(sys.argv[1], name, Path(directory))) for name in CLIENT_PORTS}
        leader = wait_for_stream("n1")["cluster"]["leader"]
        other = next(name for name in servers if name != leader)
        print(f"{leader} leads; a first write is answered with {write(other, 1, 0)}")
        if "--control" in sys.argv:
            servers[leader].send_signal(signal.SIGSTOP)
        else:
            delay = f"inject=fsync,fdatasync:delay_enter={STALL_S}s"
            command = ["strace", "-fqq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", delay]
            own(subprocess.Popen([*command, "-p", str(servers[leader].pid)]))
        time.sleep(1)
        write(other, 2, 1)
        stream = wait_for_stream(other, leader)
        before = stream["state"]["last_seq"]
        answers = write(other, 3, before)
        after = wait_for_stream(other, leader)["state"]["last_seq"]
        print(f"{stream['cluster']['leader']} leads; a write that expects revision {before} is answered with")
        print(*answers, sep="\n")
        # An ordinary client takes the first reply, so a refusal after the acknowledgement misleads nobody.
        refusals = ["error" in answer for answer in answers]
        is_bug = after > before and any(refusals[:1])
        if any(refusals) and not refusals[0]:
            print("the acknowledgement came before the refusal; the order is a race, so run the program again")
        print(f"the stream is now at revision {after}" + (": BUG, the refused write was stored" if is_bug else ""))
        sys.exit(is_bug)


if __name__ == "__main__":
    main()
