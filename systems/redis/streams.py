"""The workloads `queue` and `message-log` on Redis 7 streams."""

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import redis
import schism

QUEUE, GROUP, CONSUMER = "queue", "workers", "worker"
# Entry ids are 0-1, 0-2 and so on, and their second part is the offset.
NEXT_ID = "0-*"
ADD_ONCE = """
local id = redis.call('get', KEYS[2]) or redis.call('xadd', KEYS[1], ARGV[1], 'v', ARGV[2])
redis.call('set', KEYS[2], id)
return id"""


def offset(entry_id: bytes) -> int:
    return int(entry_id.split(b"-")[1])


def acknowledge(server: Any, entries: list[Any]) -> list[int]:
    """The messages were delivered even if this fails; Redis may then deliver them again."""
    if ids := [entry_id for entry_id, _ in entries]:
        with suppress(redis.RedisError):
            server.pipeline().xack(QUEUE, GROUP, *ids).xdel(QUEUE, *ids).execute()
    return [int(fields[b"v"]) for _, fields in entries]


class Streams:
    _open: Callable[..., Any]

    @contextmanager
    def _consumer(self, op: schism.Op) -> Iterator[Any]:
        """Receiving removes no message, so its errors are definite."""
        try:
            yield self._open(op)
        except redis.RedisError as error:
            raise schism.Fail(f"unavailable: {error}") from error

    def enqueue(self, op: schism.Op) -> Any:
        self._open(op).xadd(QUEUE, {"v": op.value})
        return op.value

    def dequeue(self, op: schism.Op) -> int:
        idle_ms = schism.hello["params"]["redeliver_after_ms"]
        with self._consumer(op) as server:
            with suppress(redis.ResponseError):  # the group exists
                server.xgroup_create(QUEUE, GROUP, "0", mkstream=True)
            if overdue := server.xautoclaim(QUEUE, GROUP, CONSUMER, idle_ms, count=1)[1]:
                return acknowledge(server, overdue)[0]
            if streams := server.xreadgroup(GROUP, CONSUMER, {QUEUE: ">"}, count=1):
                return acknowledge(server, streams[0][1])[0]
        raise schism.Fail("no-message")

    def drain(self, op: schism.Op) -> list[int]:
        with self._consumer(op) as server:
            return acknowledge(server, server.xrange(QUEUE))

    def send(self, op: schism.Op) -> list[Any]:
        [[_, log, value]] = op.value
        resend = schism.hello["params"]["resend"]
        command = ["XADD", log, NEXT_ID, "v", value]
        if resend == "idempotent":
            command = ["EVAL", ADD_ONCE, 2, log, f"sent:{uuid.uuid4()}", NEXT_ID, value]
        with self._open(op) as server:
            connection = server.connection
            connection.send_command(*command)
            if resend != "never" and not connection.can_read(op.timeout / 2):
                connection.send_command(*command)
                with suppress(redis.ResponseError):
                    connection.read_response()
            return [["send", log, [offset(connection.read_response()), value]]]

    def poll(self, op: schism.Op) -> list[Any]:
        [[_, log, start]] = op.value
        with self._consumer(op) as server:
            entries = server.xrange(log, f"0-{start}", count=500)
        return [["poll", {log: [[offset(entry_id), int(fields[b"v"])] for entry_id, fields in entries]}]]

    def assign(self, op: schism.Op) -> None:
        """Each poll names its offset, so there is no position to reset."""
