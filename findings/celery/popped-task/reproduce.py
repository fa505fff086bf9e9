"""Usage: reproduce.py HOST:PORT, the address of an empty Redis server. Exits with 1 if the loss shows."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from celery import Celery
from redis import Redis

if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    os.environ["REDIS_URL"] = f"redis://{sys.argv[1]}"
store = Redis.from_url(os.environ["REDIS_URL"])
app = Celery("reproduce", broker=os.environ["REDIS_URL"])
app.conf.task_acks_late = True
app.conf.task_reject_on_worker_lost = True
app.conf.broker_transport_options = {"visibility_timeout": 2, "unacked_restore_throttle": 1, "unacked_restore_interval": 1}


@app.task(name="record")
def record(name: str) -> None:
    store.sadd("done", name)


def start_worker(name: str) -> subprocess.Popen[bytes]:
    """Returns when the worker has done a task of that name."""
    command = [sys.executable, "-m", "celery", "--quiet", "-A", "reproduce", "worker", "--pool", "solo"]
    worker = subprocess.Popen(command, cwd=Path(__file__).parent, stderr=subprocess.DEVNULL)
    record.delay(name)
    while not store.sismember("done", name):
        time.sleep(0.05)
    return worker


def main() -> int:
    first = start_worker("before")
    time.sleep(0.2)
    # Like a lost host, a stopped process keeps its BRPOP open.
    first.send_signal(signal.SIGSTOP)
    record.delay("meanwhile")
    first.kill()
    second = start_worker("after")
    time.sleep(15)
    second.kill()
    if store.sismember("done", "meanwhile"):
        print("ok: the second worker did the task")
        return 0
    print(f"LOST: the task never ran; {store.llen('celery')} are waiting, and {store.hlen('unacked')} are unacknowledged")
    return 1


if __name__ == "__main__":
    sys.exit(main())
