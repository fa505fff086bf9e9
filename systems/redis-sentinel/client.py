import sys
import uuid

import redis
import schism
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

WAIT = int(sys.argv[1])
ONCE = Retry(NoBackoff(), 0)  # redis-py 6 and later resend a command after a timeout by default
# Does a command if the key has the value that is expected.
IF = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3)) or 0"


class Client:
    def __init__(self, nodes):
        self._hosts, self._ids = {name: addr.split(":")[0] for name, addr in nodes.items()}, {}
        self._port = int(nodes["n1"].split(":")[1])

    def _do(self, op, *command):
        """Asks the sentinel of its node for the primary each time. What fails before that answers has sent nothing."""
        options = {"socket_timeout": op.timeout, "retry": ONCE}
        try:
            sentinel = Sentinel([(self._hosts[op.node], 26379)], sentinel_kwargs=options, **options)
            primary = sentinel.master_for("it").client()
        except redis.RedisError as error:
            raise schism.Fail(f"unreachable: {error}")
        answer = primary.execute_command(*command)
        if answer and WAIT and primary.wait(WAIT, max(int(op.timeout * 500), 1)) < WAIT:
            raise TimeoutError("too few replicas have it")
        return answer

    def _own(self, op, *command):
        if not self._do(op, "EVAL", IF, 1, op.key, self._ids[op.key], *command):
            raise schism.Fail("not-held")

    def acquire(self, op):
        self._ids[op.key] = str(uuid.uuid4())
        if not self._do(op, "SET", op.key, self._ids[op.key], "NX", "PX", op.value["ttl_ms"]):
            raise schism.Fail("held")

    def renew(self, op):
        self._own(op, "pexpire", op.value["ttl_ms"])

    def release(self, op):
        self._own(op, "del")

    def add(self, op):
        self._do(op, "SADD", op.key, op.value)
        return op.value

    def final_read(self, op):
        return [int(element) for element in self._do(op, "SMEMBERS", op.key)]

    def replica_state(self, op: schism.Op) -> dict[str, object]:
        """Locks are left out, because each server expires them by its own clock."""
        server = redis.Redis(self._hosts[op.node], self._port, socket_timeout=op.timeout, retry=ONCE)
        sets = server.scan_iter(_type="set")
        return {"state": {f"{int(v)} in {key.decode()}": "present" for key in sets for v in server.smembers(key)}}

    def status(self, op):
        """Whom its Redis follows. A node is ready when its sentinel says the same and knows all others."""
        host, others = self._hosts[op.node], len(self._hosts) - 1
        servers = (redis.Redis(host, port, socket_timeout=op.timeout, retry=ONCE) for port in (self._port, 26379))
        own, sentinel = (server.info() for server in servers)
        leader, seen = own.get("master_host", host), sentinel["master0"]
        linked = own.get("master_link_status") == "up" or own["connected_slaves"] == others
        known = seen["address"] == f"{leader}:{self._port}" and seen["slaves"] == others == seen["sentinels"] - 1
        return {"leader": next(n for n, h in self._hosts.items() if h == leader), "ready": linked and known}


schism.serve(Client)
