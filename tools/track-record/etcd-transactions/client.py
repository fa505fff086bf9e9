import base64
import json
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from typing import Any

import schism


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def put(name: object) -> object:
    return {"request_put": {"key": encode(f"k/{name}")}}


ALL_KEYS = {"key": encode("k/"), "range_end": encode("k0")}


class Gateway:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes

    def _post(self, op: schism.Op, path: str, **body: object) -> Any:
        """http.client does not retry. Every error is an unknown outcome."""
        with closing(HTTPConnection(self._nodes[op.node], timeout=op.timeout)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(body).encode())
            response = connection.getresponse()
            if response.status != 200:
                raise HTTPException(response.read().decode())
            return json.load(response)

    def _keys(self, op: schism.Op) -> Any:
        return self._post(op, "kv/range", **ALL_KEYS).get("kvs", [])

    def status(self, op: schism.Op) -> object:
        if op.value:  # whether it is ready
            self._keys(op)
        return {}


class Set(Gateway):
    def final_read(self, op: schism.Op) -> list[int]:
        return [int(base64.b64decode(item["key"])[2:]) for item in self._keys(op)]


class SlowCompare(Set):
    """Comparisons that always hold, and take time between the start of an entry's apply and its write."""

    def add(self, op: schism.Op) -> object:
        compare = {**ALL_KEYS, "target": "VERSION", "result": "LESS", "version": 1000}
        if not self._post(op, "kv/txn", compare=[compare] * 128, success=[put(op.value)]).get("succeeded"):
            raise schism.Fail("mismatch")
        return op.value


class ReadLatest(Set):
    """Every fifth transaction also reads, and the one before it compacts."""

    _revision = 0

    def add(self, op: schism.Op) -> object:
        read = [{"request_range": {**ALL_KEYS, "revision": self._revision}}] if op.value % 5 == 0 else []
        reply = self._post(op, "kv/txn", success=[*read, put(op.value)])
        if op.value % 5 == 4:
            with suppress(OSError, HTTPException):
                self._post(op, "kv/compaction", revision=reply["header"]["revision"])
        return op.value


class ReadCompacted(ReadLatest):
    _revision = 1


class Defragment(Gateway):
    """The counter is the sum of the keys' versions, so it shows a transaction that was applied twice."""

    def add(self, op: schism.Op) -> object:
        try:
            self._keys(op)  # keeps the number of unknown outcomes small while the server is down
        except (OSError, HTTPException) as error:
            raise schism.Fail(f"unavailable: {error}")
        self._post(op, "kv/txn", success=[put(name) for name in range(op.value)])
        with suppress(OSError, HTTPException):
            self._post(op, "maintenance/defragment")
        return op.value

    def read(self, op: schism.Op) -> int:
        return sum(int(item["version"]) for item in self._keys(op))


class CompactDelete(Gateway):
    """An id is the revision of a delete, which is then compacted. For one thread only."""

    def generate(self, op: schism.Op) -> int:
        self._post(op, "kv/txn", success=[put(0)])
        reply = self._post(op, "kv/deleterange", **ALL_KEYS)
        if not reply.get("deleted"):
            raise schism.Fail("mismatch")
        with suppress(OSError, HTTPException):
            self._post(op, "kv/compaction", revision=reply["header"]["revision"])
        return int(reply["header"]["revision"])


TRAFFIC = {
    "slow-compare": SlowCompare,
    "read-latest": ReadLatest,
    "read-compacted": ReadCompacted,
    "defragment": Defragment,
    "compact-delete": CompactDelete,
}
if sys.argv[1] not in TRAFFIC:
    sys.exit(f"unknown traffic {sys.argv[1]}; choose from {', '.join(TRAFFIC)}")
schism.serve(TRAFFIC[sys.argv[1]])
