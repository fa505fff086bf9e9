import sys
from collections.abc import Callable
from typing import Any

import pottery
import redis
import schism


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        # By default a request may take half a lease, and a waiter sleeps for a random time of up to 0.2 s.
        ttl = schism.hello["params"]["ttl_ms"] / 1000
        addresses = (address.split(":") for address in nodes.values())
        self._masters = {redis.Redis(host, int(port), socket_timeout=ttl / 2) for host, port in addresses}
        self._lock: Any = None

    def acquire(self, op: schism.Op) -> None:
        self._lock = pottery.Redlock(
            key=op.key,
            masters=self._masters,
            auto_release_time=op.value["ttl_ms"] / 1000,
            num_extensions=sys.maxsize,
            raise_on_redis_errors=True,  # otherwise an outage looks like a refusal
        )
        if not self._lock.acquire(blocking=op.wait_limit > 0, timeout=op.wait_limit or -1):
            raise schism.Fail("held")

    def _as_holder(self, method: Callable[[Any], None]) -> None:
        if self._lock is None:
            raise schism.Fail("not-held")
        try:
            method(self._lock)
        except (pottery.ExtendUnlockedLock, pottery.ReleaseUnlockedLock) as error:
            if error.redis_errors:
                raise
            raise schism.Fail("not-held")

    def renew(self, op: schism.Op) -> None:
        self._as_holder(pottery.Redlock.extend)

    def release(self, op: schism.Op) -> None:
        self._as_holder(pottery.Redlock.release)


schism.serve(Client, acquire="waits")
