from typing import Any

import redis
import schism
from redis.backoff import NoBackoff
from redis.retry import Retry

# The library has no fencing token. This takes one from a counter, if the lock is still ours.
TOKEN = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('incr', KEYS[2])"


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        host, port = nodes["n1"].split(":")
        self._redis = redis.Redis(host, int(port), socket_timeout=2, retry=Retry(NoBackoff(), 0))
        self._lock: Any = None

    def acquire(self, op: schism.Op) -> object:
        self._lock = self._redis.lock(op.key, timeout=op.value["ttl_ms"] / 1000)
        if not self._lock.acquire(blocking=False):
            raise schism.Fail("held")
        token = self._redis.eval(TOKEN, 2, op.key, f"{op.key}:token", self._lock.local.token)
        if not token:
            raise TimeoutError("the lock expired before it had a token")
        return {"token": token}

    def renew(self, op: schism.Op) -> None:
        try:
            self._lock.reacquire()
        except redis.exceptions.LockError:
            raise schism.Fail("not-held")

    def release(self, op: schism.Op) -> None:
        try:
            self._lock.release()
        except redis.exceptions.LockError:
            raise schism.Fail("not-held")


schism.serve(Client)
