"""Usage: reproduce.py HOST:PORT, the address of an etcd server. Exits with 1 if the bug shows."""

import sys
import time
import uuid

from tooz import coordination, locking


def new_lock(address: str, name: bytes) -> locking.Lock:
    coordinator = coordination.get_coordinator(f"etcd3+http://{address}?lock_timeout=4", uuid.uuid4().hex.encode())
    coordinator.start(start_heart=True)
    return coordinator.get_lock(name)


def main(address: str) -> int:
    name = uuid.uuid4().hex.encode()
    holder, rival = new_lock(address, name), new_lock(address, name)
    holder.acquire()
    holder.acquire(blocking=False)  # refused, as it would be for a second thread
    time.sleep(7)
    if rival.acquire(blocking=False):
        print(f"BUG: a rival got the lock, and the holder's `acquired` is {holder.acquired}")
        return 1
    print("ok: the holder kept the lock")
    return 0


if len(sys.argv) != 2:
    print(__doc__, file=sys.stderr)
    sys.exit(2)
sys.exit(main(sys.argv[1]))
