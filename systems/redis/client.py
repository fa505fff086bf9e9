import json
import os
import uuid

import redis
import schism
from recipes import Recipes
from redis.backoff import NoBackoff
from redis.retry import Retry

ONCE = Retry(NoBackoff(), 0)  # redis-py 6 and later resend a command after a timeout by default
# Does a command if the key has the value that is expected.
IF = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3)) or 0"


class Client(Recipes):
    def __init__(self, nodes):
        self._nodes = nodes
        self._pools, self._ids = {}, {}

    def _open(self, op):
        """An open connection, on which each command is sent once. What fails before has sent nothing."""
        timeout = max(round(op.timeout, 1), 0.1)
        # `status` stays on its node, so that its packets do not count as the system's.
        host, port = self._nodes[op.node if op.f == "status" and op.node else "n1"].split(":")
        pool = redis.Redis(host, port, socket_timeout=timeout, retry=ONCE, password=os.environ.get("REDIS_PASSWORD"))
        try:
            return self._pools.setdefault((host, port, timeout), pool).client()
        except redis.RedisError as error:
            raise schism.Fail(f"unreachable: {error}")

    def _if(self, op, expected, error, *command):
        if not self._open(op).eval(IF, 1, op.key, expected, *command):
            raise schism.Fail(error)

    def acquire(self, op):
        self._ids[op.key] = str(uuid.uuid4())
        if not self._open(op).set(op.key, self._ids[op.key], nx=True, px=op.value["ttl_ms"]):
            raise schism.Fail("held")

    def renew(self, op):
        self._if(op, self._ids[op.key], "not-held", "pexpire", op.value["ttl_ms"])

    def release(self, op):
        self._if(op, self._ids[op.key], "not-held", "del")

    def read(self, op):
        if schism.hello["workload"] == "counter":
            return self._read_counter(op)
        if schism.hello["workload"] == "bank":
            return self._read_balances(op)
        return json.loads(self._open(op).get(op.key) or "null")

    def write(self, op):
        if schism.hello["workload"] == "watch":
            return self._log_change(op)
        self._open(op).set(op.key, json.dumps(op.value))
        return op.value

    def cas(self, op):
        old, new = op.value
        self._if(op, json.dumps(old), "mismatch", "set", json.dumps(new))
        return op.value

    def status(self, op):
        self._open(op).ping()
        return {"leader": "n1"}  # the only server that is used


schism.serve(Client, release="checks-owner")
