"""kazoo's shared and exclusive locks. Both wait in one queue."""

import schism
from kazoo.client import KazooClient
from kazoo.exceptions import LockTimeout
from kazoo.recipe.lock import Lock, ReadLock, WriteLock

# The share of an operation's time for which it waits. The rest is for leaving the queue.
WAITING = 0.8


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._session = KazooClient(nodes["n1"])
        self._session.start()
        self._locks: dict[int, Lock] = {}

    def _acquire(self, op: schism.Op, kind: type[Lock]) -> bool:
        lock = kind(self._session, "/rwlock")
        try:
            lock.acquire(timeout=WAITING * op.timeout)
        except LockTimeout as error:
            raise schism.Fail("held") from error
        self._locks[op.value] = lock
        return True

    def read_lock(self, op: schism.Op) -> bool:
        return self._acquire(op, ReadLock)

    def write_lock(self, op: schism.Op) -> bool:
        return self._acquire(op, WriteLock)

    def unlock(self, op: schism.Op) -> bool:
        lock = self._locks.get(op.value)
        if lock is None:
            raise schism.Fail("not-held")
        lock.release()
        del self._locks[op.value]
        return True


schism.serve(Client, replace_blocked=False)
