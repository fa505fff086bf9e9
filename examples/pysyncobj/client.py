import json
import urllib.error
import urllib.request
from typing import Any

import schism


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes

    def _call(self, op: schism.Op, method: str, *arguments: Any) -> Any:
        url = f"http://{self._nodes[op.node]}/{method}"
        try:
            return json.load(urllib.request.urlopen(url, json.dumps(arguments).encode(), op.timeout))
        except urllib.error.HTTPError as error:
            if error.code == 503:
                raise schism.Fail("unavailable") from error
            raise
        except urllib.error.URLError as error:
            if isinstance(error.reason, ConnectionRefusedError):
                raise schism.Fail("unreachable") from error
            raise

    def read(self, op: schism.Op) -> Any:
        return self._call(op, "get", op.key)

    def write(self, op: schism.Op) -> Any:
        self._call(op, "put", op.key, op.value)
        return op.value

    def cas(self, op: schism.Op) -> Any:
        old, new = op.value
        if not self._call(op, "cas", op.key, old, new):
            raise schism.Fail("mismatch")
        return op.value

    def add(self, op: schism.Op) -> Any:
        self._call(op, "add", op.value)
        return op.value

    def final_read(self, op: schism.Op) -> Any:
        return self._call(op, "members")

    def status(self, op: schism.Op) -> Any:
        return self._call(op, "status")


schism.serve(Client)
