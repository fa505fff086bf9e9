"""The client of server.py."""

import json
import socket
from typing import Any

import schism


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._hosts = {name: address.split(":")[0] for name, address in nodes.items()}

    def _ask(self, op: schism.Op, function: str) -> Any:
        with socket.create_connection((self._hosts[op.node], 7000), op.timeout) as server:
            server.sendall(json.dumps([function, op.key, op.value]).encode() + b"\n")
            return json.loads(server.makefile().readline())

    def add(self, op: schism.Op) -> Any:
        return self._ask(op, "add")

    def final_read(self, op: schism.Op) -> Any:
        return self._ask(op, "read")

    def status(self, op: schism.Op) -> dict[str, Any]:
        return {"leader": self._ask(op, "leader")}


schism.serve(Client)
