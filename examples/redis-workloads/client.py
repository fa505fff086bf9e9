"""A semaphore as a Redis set of owners, and a set of numbers."""

from typing import Any

import redis
import schism

ACQUIRE = "if redis.call('scard', 'owners') >= tonumber(ARGV[2]) then return 0 end return redis.call('sadd', 'owners', ARGV[1])"


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._host, self._port = nodes["n1"].split(":")

    def _call(self, op: schism.Op, *command: object) -> Any:
        # A plain connection never sends a command again.
        connection = redis.Connection(host=self._host, port=int(self._port), socket_timeout=op.timeout)
        try:
            connection.connect()
        except redis.RedisError as error:
            raise schism.Fail("unreachable") from error
        connection.send_command(*command)
        return connection.read_response()

    def acquire(self, op: schism.Op) -> None:
        if not self._call(op, "EVAL", ACQUIRE, 0, op.value, schism.hello["params"]["permits"]):
            raise schism.Fail("held")

    def release(self, op: schism.Op) -> None:
        if not self._call(op, "SREM", "owners", op.value):
            raise schism.Fail("not-held")

    def add(self, op: schism.Op) -> None:
        self._call(op, "SADD", "members", op.value)

    def read(self, op: schism.Op) -> list[int]:
        return [int(member) for member in self._call(op, "SMEMBERS", "members")]

    def status(self, op: schism.Op) -> dict[str, str]:
        self._call(op, "PING")
        return {"leader": "n1"}


schism.serve(Client)
