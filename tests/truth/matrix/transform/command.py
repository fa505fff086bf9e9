"""The workload `register` as a test that tolerates errors. The argument is the command of a client program."""

import itertools
import json
import os
import subprocess
import sys
import uuid
from typing import Any

client = subprocess.Popen(sys.argv[1], shell=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
nodes = [{"id": f"n{number}", "addr": addr} for number, addr in enumerate(os.environ["SCHISM_ENDPOINTS"].split(","), 1)]
ids, key = itertools.count(1), uuid.uuid4().hex


def send(**message: object) -> dict[str, Any]:
    assert client.stdin and client.stdout
    print(json.dumps(message), file=client.stdin, flush=True)
    return json.loads(client.stdout.readline())


def call(node: str, f: str, value: int | None = None) -> dict[str, Any]:
    return send(x="invoke", id=next(ids), process=0, thread=0, node=node, f=f, key=key, value=value, timeout_ms=300)


send(x="hello", protocol=1, system="any", nodes=nodes, workload="register", seed=0, params={})
latest, indeterminate = None, set()
for value, writer in enumerate(nodes * 2):
    match call(writer["id"], "write", value)["x"]:
        case "ok":
            latest = value
        case "info":
            indeterminate.add(value)
    for reader in nodes:
        reply = call(reader["id"], "read")
        assert reply["x"] != "ok" or reply.get("value") in {latest, *indeterminate}, (reader, reply, latest)
client.communicate()
