from typing import Any

import portalocker
import redis
import schism

REPORTS_LOSS = hasattr(portalocker.RedisLock, "ensure_held")


class Client:
    """The lock is a subscription. A waiter kills the connection of a holder that is silent for the TTL."""

    def __init__(self, nodes: dict[str, str]) -> None:
        host, port = nodes["n1"].split(":")
        # The default retries stay on: they are part of what is tested.
        self._redis = redis.Redis(host, int(port), decode_responses=True)
        self._lock: Any = None

    def acquire(self, op: schism.Op) -> None:
        options = {"timeout": 1, "check_interval": 0.1, "unavailable_timeout": op.value["ttl_ms"] / 1000}
        if REPORTS_LOSS:
            options.update(interrupt_on_lost=False, on_lost=lambda _: schism.tell(op, "lost"))
        lock = portalocker.RedisLock(op.key, connection=self._redis, **options)
        try:
            lock.acquire()
        except portalocker.AlreadyLocked:
            raise schism.Fail("held")
        self._lock = lock

    def renew(self, op: schism.Op) -> None:
        """Older versions notice a loss when the subscription's thread fails, and then interrupt the process."""
        subscribers = [client["addr"] for client in self._redis.client_list("pubsub")]
        if self._lock.lost if REPORTS_LOSS else not self._lock.thread.is_alive():
            raise schism.Fail("not-held")
        # `ok` means that the server still has the lock, which the library may wrongly believe.
        if "{}:{}".format(*self._lock.pubsub.connection._sock.getsockname()) not in subscribers:
            raise ConnectionError("the server has dropped the subscription, and the library has not noticed")

    def release(self, op: schism.Op) -> None:
        try:
            self.renew(op)
        finally:
            self._lock.release()


schism.serve(Client, renews="background")
