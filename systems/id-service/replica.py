"""One replica of the id service. All replicas share one Snowflake worker number, which a lease protects."""

import argparse
import json
import queue
import socket
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

EPOCH_MS = 1_700_000_000_000
WORKER_NUMBER = 1
CAMPAIGN_INTERVAL = 0.2
# Takes the lease if it is free, or renews the caller's. Returns its holder and term.
CAMPAIGN = """
if redis.call('set', 'lease', ARGV[1], 'NX') then redis.call('incr', 'term') end
if redis.call('get', 'lease') == ARGV[1] then redis.call('pexpire', 'lease', ARGV[2]) end
return redis.call('mget', 'lease', 'term')
"""


class Lease(NamedTuple):
    holder: str | None = None
    term: int | None = None
    deadline: float = 0.0


class Replica:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.ttl = options, options.lease_ms / 1000
        self.lease = Lease()
        self.was_granted = self.store_is_down = False
        self.progress_at = time.monotonic()
        self.requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((options.ip, options.port))

    def campaign(self) -> None:
        store: Any = redis.Redis(self.options.store, socket_timeout=3, retry=Retry(NoBackoff(), 0))
        while True:
            time.sleep(CAMPAIGN_INTERVAL)
            asked_at = time.monotonic()
            if asked_at - self.progress_at > self.ttl / 2 and not self.options.renew_while_stuck:
                continue
            try:
                holder, term = store.eval(CAMPAIGN, 0, self.options.name, self.options.lease_ms)
            except redis.RedisError:
                self.store_is_down = True
                continue
            # The lease counts from the request, with a margin for clock error.
            self.lease = Lease(holder.decode(), int(term), asked_at + 0.9 * self.ttl)
            self.was_granted |= self.lease.holder == self.options.name
            self.store_is_down = False

    def may_issue(self, lease: Lease) -> bool:
        if self.options.keep_after_expiry and self.was_granted:
            return True
        if self.options.fail_open and self.store_is_down:
            return True
        return lease.holder == self.options.name and time.monotonic() < lease.deadline

    def work(self) -> None:
        last_ms = sequence = 0
        while True:
            block_while_hung()
            self.progress_at = time.monotonic()
            try:
                client = self.requests.get(timeout=0.1)
            except queue.Empty:
                continue
            # The timestamp is taken after the grant and before the check, so a pause cannot move it out of the lease.
            lease = self.lease
            now_ms = time.time_ns() // 1_000_000 - EPOCH_MS
            if now_ms < last_ms or not self.may_issue(lease):
                self.reply(client, None)
                continue
            last_ms, sequence = now_ms, sequence + 1 if now_ms == last_ms else 0
            self.reply(client, now_ms << 22 | WORKER_NUMBER << 12 | sequence)

    def reply(self, client: Any, value: object) -> None:
        with suppress(OSError):
            self.socket.sendto(json.dumps(value).encode(), client)

    def serve(self) -> None:
        for task in (self.campaign, self.work):
            threading.Thread(target=task, daemon=True).start()
        while True:
            request, client = self.socket.recvfrom(64)
            if request == b"generate":
                self.requests.put(client)
                continue
            lease = self.lease
            leader = lease.holder if time.monotonic() < lease.deadline else None
            self.reply(client, {"leader": leader, "term": lease.term, "ready": leader is not None})


def block_while_hung() -> None:
    """The fault `hang` stands in for a deadlock, or a call without a timeout."""
    while Path("hang").exists():
        Path("hanging").touch()
        time.sleep(0.05)
    Path("hanging").unlink(missing_ok=True)


parser = argparse.ArgumentParser()
for name in ("name", "ip", "port", "store", "lease_ms"):
    parser.add_argument(name, type=int if name in ("port", "lease_ms") else str)
for flag in ("--keep-after-expiry", "--renew-while-stuck", "--fail-open"):
    parser.add_argument(flag, action="store_true")
Replica(parser.parse_args()).serve()
