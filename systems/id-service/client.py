import json
import socket
from typing import Any

import schism


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes

    def _request(self, op: schism.Op) -> Any:
        host, port = self._nodes[op.node].split(":")
        with socket.socket(type=socket.SOCK_DGRAM) as connection:
            connection.settimeout(op.timeout)
            connection.connect((host, int(port)))
            connection.send(op.f.encode())
            try:
                return json.loads(connection.recv(1024))
            except ConnectionRefusedError as error:
                raise schism.Fail(f"unreachable: {error}") from error

    def generate(self, op: schism.Op) -> Any:
        if (generated := self._request(op)) is None:
            raise schism.Fail("not-leader")
        return generated

    def status(self, op: schism.Op) -> Any:
        return self._request(op)


schism.serve(Client)
