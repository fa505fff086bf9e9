import base64
import contextlib
import math
import time
import uuid
from typing import Any

import schism
from tooz import coordination

shared_locks: dict[str, Any] = {}


class Client:
    """The library has no signal for a lost lock, so `renew` asks the server."""

    def __init__(self, nodes: dict[str, str]) -> None:
        self._ttl = math.ceil(schism.hello["params"]["ttl_ms"] / 1000)
        url = f"etcd3+http://{nodes['n1']}?timeout={self._ttl}"
        self._coordinator = coordination.get_coordinator(url, uuid.uuid4().hex.encode())
        self._coordinator.start(start_heart=True)
        self._lock: Any = None

    def acquire(self, op: schism.Op) -> object:
        # Only `conversation` repeats a release whose outcome is unknown. The heartbeat would renew that lock forever.
        with contextlib.suppress(schism.Fail):
            self.release(op)
        lock = self._coordinator.get_lock(op.key.encode())
        if op.variant == "shared":
            lock = shared_locks.setdefault(op.key, lock)
        options = {"timeout": max(self._ttl // 3, 1)} if op.variant == "timeout" else {}
        # A blocking call repeats the same attempt, but at a fixed interval that is too long for a short lease.
        deadline = time.monotonic() + op.wait_limit
        while not lock.acquire(blocking=False, **options):
            if time.monotonic() >= deadline:
                raise schism.Fail("held")
            time.sleep(self._ttl / 10)
        self._lock = lock
        return {"ttl_ms": self._ttl * 1000}

    def renew(self, op: schism.Op) -> None:
        lock = self._lock
        if not lock or base64.b64decode(lock._uuid) not in self._coordinator.client.get(lock._key.decode()):
            raise schism.Fail("not-held")

    def release(self, op: schism.Op) -> None:
        was_held = self._lock and self._lock.release()
        self._lock = None
        if not was_held:
            raise schism.Fail("not-held")


schism.serve(Client, renews="background", acquire="waits", variants=["plain", "shared", "timeout"])
