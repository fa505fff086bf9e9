"""Reports which node replies at the virtual address, as seen from the node that this runs on."""

import socket

import schism

# An unreachable master must not make this node's own status time out.
VIRTUAL_TIMEOUT_S = 0.3


def name_at(host: str, port: int, timeout: float) -> str:
    with socket.create_connection((host, port), timeout) as connection:
        return connection.recv(64).decode()


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes

    def status(self, op: schism.Op) -> dict[str, str | None]:
        host, port = self._nodes[op.node].split(":")
        # A node whose own server is down reports an error, not an opinion.
        name_at(host, int(port), op.timeout)
        virtual = host.rsplit(".", 1)[0] + ".250"
        try:
            return {"leader": name_at(virtual, int(port), min(op.timeout, VIRTUAL_TIMEOUT_S)) or None}
        except OSError:
            return {"leader": None}


schism.serve(Client)
