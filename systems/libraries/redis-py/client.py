from typing import Any

import redis
import schism

# The library has no fencing token. This takes one from a counter, if the lock is still ours.
TOKEN = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('incr', KEYS[2])"


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        host, port = nodes["n1"].split(":")
        self._is_conversation = schism.hello["workload"] == "conversation"
        # In a conversation, the library's retry comes within the lease.
        timeout = schism.hello["params"]["ttl_ms"] / 2000 if self._is_conversation else 2
        self._redis = redis.Redis(host, int(port), socket_timeout=timeout)
        self._lock: Any = None

    def acquire(self, op: schism.Op) -> object:
        ttl = op.value["ttl_ms"] / 1000
        self._lock = self._redis.lock(op.key, timeout=ttl, sleep=max(ttl / 10, 0.05))
        if not self._lock.acquire(blocking=op.wait_limit > 0, blocking_timeout=op.wait_limit):
            raise schism.Fail("held")
        if self._is_conversation:
            return None  # only the library's own requests are swept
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


schism.serve(Client, acquire="waits")
