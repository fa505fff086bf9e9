from typing import Any

import schism
from kazoo.client import KazooClient
from kazoo.exceptions import SessionExpiredError


class Client:
    """The fencing token is the transaction id that created the lock's node."""

    def __init__(self, nodes: dict[str, str]) -> None:
        self._zk = KazooClient(nodes["n1"], schism.hello["params"]["ttl_ms"] / 1000)
        self._zk.start()
        self._lock: Any = None

    def _node(self) -> Any:
        return self._zk.exists(f"{self._lock.path}/{self._lock.node}")

    def acquire(self, op: schism.Op) -> object:
        if self._lock:
            self._lock.release()  # an earlier operation may have ended without a result
        self._lock = self._zk.Lock(f"/{op.key}")
        if not self._lock.acquire(blocking=False):
            raise schism.Fail("held")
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


schism.serve(Client, renews="background")
