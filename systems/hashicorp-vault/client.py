import json
import os
import sys
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any

import schism

CHECK_AND_SET = "--check-and-set" in sys.argv


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes

    def _request(self, op: schism.Op, path: str, body: object = None) -> Any:
        """http.client neither retries nor follows redirects. Returns None for a missing key."""
        with closing(HTTPConnection(self._nodes[op.node], timeout=op.timeout)) as connection:
            try:
                connection.connect()
            except OSError as error:
                raise schism.Fail(f"unreachable: {error}")
            method, data = ("POST", json.dumps(body).encode()) if body else ("GET", None)
            connection.request(method, f"/v1/{path}", data, {"X-Vault-Token": os.environ["TOKEN"]})
            response = connection.getresponse()
            reply = json.loads(response.read() or "{}")
        if response.status == 200:
            return reply
        errors = reply.get("errors")
        if (method, response.status, errors) == ("GET", 404, []):  # with errors, the engine is not mounted
            return None
        if response.status == 400 and "check-and-set parameter did not match" in str(errors):
            raise schism.Fail("unavailable: a concurrent write changed the version")
        # Even a redirect is indefinite: a standby also sends one when forwarding breaks off.
        raise HTTPException(response.status, errors)

    def _value_and_version(self, op: schism.Op) -> tuple[object, int]:
        reply = self._request(op, f"kv/data/{op.key}")
        return (reply["data"]["data"]["v"], reply["data"]["metadata"]["version"]) if reply else (None, 0)

    def read(self, op: schism.Op) -> object:
        return self._value_and_version(op)[0]

    def write(self, op: schism.Op) -> object:
        self._request(op, f"kv/data/{op.key}", {"data": {"v": op.value}})
        return op.value

    def cas(self, op: schism.Op) -> object:
        old, new = op.value
        try:
            value, version = self._value_and_version(op)
        except (OSError, HTTPException) as error:
            raise schism.Fail(f"unavailable: {error}")
        if value != old:
            raise schism.Fail("mismatch")
        options = {"cas": version} if CHECK_AND_SET else {}
        self._request(op, f"kv/data/{op.key}", {"data": {"v": new}, "options": options})
        return op.value

    def status(self, op: schism.Op) -> object:
        reply = self._request(op, "sys/leader")
        # A former leader may still find its own address in storage.
        others = {f"http://{addr}": name for name, addr in self._nodes.items() if name != op.node}
        leader = op.node if reply.get("is_self") else others.get(reply.get("leader_address"))
        if not op.value:
            return {"leader": leader}
        self._request(op, "kv/config")  # fails until the engine serves requests
        servers = self._request(op, "sys/storage/raft/configuration")["data"]["config"]["servers"]
        voters = [server for server in servers if server["voter"]]  # a node joins without a vote
        host = self._nodes[op.node].rsplit(":", 1)[0]
        return {"leader": leader, "ready": any(it["node_id"] == op.node or it["address"].startswith(f"{host}:") for it in voters)}


schism.serve(Client)
