import os
import re
import socket
import sys
import uuid
from concurrent import futures

import redis
import schism
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

WAIT = int(sys.argv[1])
ONCE = Retry(NoBackoff(), 0)  # redis-py 6 and later resend a command after a timeout by default
# Does a command if the key has the value that is expected.
IF = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3)) or 0"
NEXT_SENTINEL_AFTER_S = 0.2
PASSWORDS = {kind: os.environ.get(f"{kind.upper()}_PASSWORD") for kind in ("redis", "sentinel")}


def prefixed(key: str) -> str:
    return schism.hello.get("params", {}).get("key_prefix", "") + key


def starting_with(prefix: str) -> str:
    return re.sub(r"[][*?\\]", r"\\\g<0>", prefix) + "*"


def connect(op: schism.Op, kind: str, host: str, port: int) -> redis.Redis:
    return redis.Redis(host, port, socket_timeout=op.timeout, retry=ONCE, password=PASSWORDS[kind])


class Client:
    _name = os.environ.get("PRIMARY_NAME")

    def __init__(self, nodes):
        self._hosts, self._ids = {name: addr.split(":")[0] for name, addr in nodes.items()}, {}
        self._port = int(nodes["n1"].split(":")[1])
        self._skipped = 0  # how far after `op.node` the sentinel is that answered last

    def _primary_name(self, op: schism.Op, node: str = "") -> str:
        if not self._name:
            names = list(connect(op, "sentinel", self._hosts[node or op.node], 26379).sentinel_masters())
            if len(names) != 1:
                raise schism.Fail(f"unavailable: set `primary-name` in `[environment]` to one of {names}")
            self._name = names[0]
        return self._name

    def _ask_sentinel(self, op: schism.Op, node: str) -> tuple[str, int]:
        options = {"socket_timeout": op.timeout, "retry": ONCE, "password": PASSWORDS["sentinel"]}
        return Sentinel([(self._hosts[node], 26379)], sentinel_kwargs=options).discover_master(self._primary_name(op, node))

    def _find_primary(self, op: schism.Op) -> tuple[str, int]:
        """Asks the next sentinel too if one fails or is silent, because waiting for it could outlast a lease.
        Earlier requests stay open, so that the client still works when all links are slow."""
        if op.is_addressed:
            return self._ask_sentinel(op, op.node)
        nodes = list(self._hosts)
        unasked = list(range(self._skipped, self._skipped + len(nodes)))
        pending = {}
        pool = futures.ThreadPoolExecutor(len(nodes))
        try:
            while True:
                if unasked:
                    skipped = unasked.pop(0)
                    node = nodes[(nodes.index(op.node) + skipped) % len(nodes)]
                    pending[pool.submit(self._ask_sentinel, op, node)] = skipped
                for call in futures.wait(pending, NEXT_SENTINEL_AFTER_S, futures.FIRST_COMPLETED).done:
                    self._skipped = pending.pop(call)
                    if call.exception() is None or not (pending or unasked):
                        return call.result()
        finally:
            pool.shutdown(wait=False)

    def _do(self, op, *command):
        """Asks a sentinel for the primary each time. What fails before that answers has sent nothing."""
        op.served_by()  # op.node is only the sentinel
        try:
            host, port = self._find_primary(op)
            primary = connect(op, "redis", host, port).client()
        except redis.RedisError as error:
            raise schism.Fail(f"unreachable: {error}")
        answer = primary.execute_command(*command)
        if answer and WAIT and primary.wait(WAIT, max(int(op.timeout * 500), 1)) < WAIT:
            raise TimeoutError("too few replicas have it")
        if op.f != "final-read":  # each sentinel's final read must count by itself
            op.served_by(next((name for name, other in self._hosts.items() if other == host), None))
        return answer

    def _own(self, op, *command):
        if not self._do(op, "EVAL", IF, 1, prefixed(op.key), self._ids[op.key], *command):
            raise schism.Fail("not-held")

    def acquire(self, op):
        self._ids[op.key] = str(uuid.uuid4())
        if not self._do(op, "SET", prefixed(op.key), self._ids[op.key], "NX", "PX", op.value["ttl_ms"]):
            raise schism.Fail("held")

    def renew(self, op):
        self._own(op, "pexpire", op.value["ttl_ms"])

    def release(self, op):
        self._own(op, "del")

    def add(self, op):
        self._do(op, "SADD", prefixed(op.key), op.value)
        return op.value

    def final_read(self, op):
        return [int(element) for element in self._do(op, "SMEMBERS", prefixed(op.key))]

    def delete_prefix(self, op: schism.Op) -> int:
        address = connect(op, "sentinel", self._hosts[op.node], 26379).sentinel_master(self._primary_name(op))
        primary = connect(op, "redis", address["ip"], address["port"])
        return sum(primary.delete(key) for key in primary.scan_iter(starting_with(op.value), 1000))

    def check_access(self, op: schism.Op) -> None:
        for kind, port, command in (("sentinel", 26379, ["PING"]), ("redis", self._port, ["EXISTS", prefixed("key")])):
            try:
                connect(op, kind, self._hosts[op.node], port).execute_command(*command)
            except (redis.AuthenticationError, redis.ResponseError) as error:
                raise schism.Fail(f"unauthorized: check `{kind}-password`: {error}")
        try:
            connect(op, "redis", self._hosts[op.node], self._port).info()
            connect(op, "sentinel", self._hosts[op.node], 26379).sentinel_master(self._primary_name(op))
        except redis.ResponseError as error:
            raise schism.Fail(f"unauthorized: finding the primary needs INFO, SENTINEL and the right `primary-name`: {error}")

    def replica_state(self, op: schism.Op) -> dict[str, object]:
        """Locks are left out, because each server expires them by its own clock."""
        server = connect(op, "redis", self._hosts[op.node], self._port)
        sets = server.scan_iter(starting_with(prefixed("")), 1000, _type="set")
        return {"state": {f"{int(v)} in {key.decode()}": "present" for key in sets for v in server.smembers(key)}}

    def status(self, op):
        """Whom its Redis follows. A node is ready when its sentinel says the same and knows all others."""
        host, others = self._hosts[op.node], len(self._hosts) - 1
        own = connect(op, "redis", host, self._port).info()
        seen = connect(op, "sentinel", host, 26379).sentinel_master(self._primary_name(op))
        linked = own.get("master_link_status") == "up" or own["connected_slaves"] >= others
        # A replaced pod has a new address, and sentinels remember its old one.
        knows_others = min(seen["num-slaves"], seen["num-other-sentinels"]) >= others
        if "master_host" not in own:
            return {"leader": op.node, "ready": linked and knows_others and seen["runid"] == own["run_id"]}
        followed, named = (socket.gethostbyname(name) for name in (own["master_host"], seen["ip"]))
        leader = next((name for name, other in self._hosts.items() if other == followed), None)
        return {"leader": leader, "ready": linked and knows_others and followed == named}


schism.serve(Client, release="checks-owner")
