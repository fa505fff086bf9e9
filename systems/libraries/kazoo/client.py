import re
import sys
from io import BufferedReader
from typing import Any, cast

import schism
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import LockTimeout, SessionExpiredError


class Client:
    """The library reconnects and replaces an expired session by itself."""

    def __init__(self, nodes: dict[str, str]) -> None:
        self._zk = KazooClient(nodes["n1"], schism.hello["params"]["ttl_ms"] / 1000)
        self._zk.start()
        self._lock: Any = None

    def _acquire(self, op: schism.Op) -> None:
        self._lock = self._zk.Lock(f"/{op.key}")
        try:
            if not self._lock.acquire(blocking=op.wait_limit > 0, timeout=op.wait_limit or None):
                raise schism.Fail("held")
        except LockTimeout:
            raise schism.Fail("held")


class ListeningClient(Client):
    """For conversations. As kazoo's manual asks, a holder stops when its connection is suspended or lost."""

    def __init__(self, nodes: dict[str, str]) -> None:
        super().__init__(nodes)
        self._grant: schism.Op | None = None
        self._zk.add_listener(self._on_state)

    def _on_state(self, state: str) -> None:
        if self._grant and state != KazooState.CONNECTED:
            self._grant.lost()

    def acquire(self, op: schism.Op) -> None:
        self._acquire(op)
        self._grant = op
        self._on_state(self._zk.state)  # it may have changed since the last reply

    def release(self, op: schism.Op) -> None:
        if not (self._lock and self._lock.release()):
            raise schism.Fail("not-held")


class FencingClient(Client):
    """For workloads with a protected resource. The fencing token is the transaction id that created the lock's node."""

    def _node(self) -> Any:
        return self._zk.exists(f"{self._lock.path}/{self._lock.node}")

    def acquire(self, op: schism.Op) -> object:
        if self._lock:
            self._lock.release()  # reading the token may have failed; after a refusal this sends nothing
        self._acquire(op)
        return {"token": self._node().czxid}

    def renew(self, op: schism.Op) -> None:
        try:
            if not self._node():
                raise schism.Fail("not-held")
        except SessionExpiredError:
            raise schism.Fail("not-held")

    def release(self, op: schism.Op) -> None:
        try:
            self.renew(op)  # the library ignores a missing node
        finally:
            self._lock.release()


# The declarations depend on the handshake, which `serve` has not read yet.
if re.search(rb'"workload": *"conversation"', cast(BufferedReader, sys.stdin.buffer).peek()):
    schism.serve(ListeningClient, acquire="waits", loss="signals")
else:
    schism.serve(FencingClient, acquire="waits", renews="background")
