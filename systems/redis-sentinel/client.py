import contextlib
import json
import os
import re
import socket
import sys
import typing
from concurrent import futures

import schism
from connection import Connection, ReplyError, Server, borrow

WAIT = int(sys.argv[1])
# Does a command if the key has the value that is expected.
IF = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3)) or 0"
NEXT_SENTINEL_AFTER_S = 0.2
PASSWORDS = {kind: os.environ.get(f"{kind.upper()}_PASSWORD") for kind in ("redis", "sentinel")}
# For "redis" and "sentinel", the nodes that run one, each with the fields of its `Server`. By default all run both.
SERVERS = json.loads(os.environ.get("REDIS_SERVERS") or "{}")
# Whether writers turn to any sentinel, and every second one keeps its connection, as redis-py does with its defaults.
KEEPS_CONNECTIONS = os.environ.get("KEEP_CONNECTIONS") == "yes" and not WAIT
FIRST_PROBE_KEY = 2_100_000_000
# The pool starts a thread only if none is idle. It has room for every worker's request to every sentinel.
SENTINEL_THREADS = futures.ThreadPoolExecutor(2048)
Reply = dict[str, typing.Any]
# redis-py closes a connection that gets one of these errors.
CLOSING_ERRORS = ("READONLY", "LOADING", "NOAUTH", "WRONGPASS", "ERR max number of clients")


class PrimaryIsDown(Exception):
    pass


# What a request to a server can raise.
ERRORS = (OSError, ReplyError, PrimaryIsDown)


def prefixed(key: str) -> str:
    return schism.hello.get("params", {}).get("key_prefix", "") + key


def is_like_default_driver(op: schism.Op) -> bool:
    """A probe must reach the server that it names, so it never is."""
    return KEEPS_CONNECTIONS and not (op.key.isdigit() and int(op.key) >= FIRST_PROBE_KEY)


def starting_with(prefix: str) -> str:
    return re.sub(r"[][*?\\]", r"\\\g<0>", prefix) + "*"


def as_fields(words: list[str]) -> Reply:
    return dict(zip(words[::2], words[1::2]))


class KeptConnection:
    """A connection as redis-py has it by default: it has no timeout, and asks a sentinel again only once it has been closed
    or its server is read-only. It therefore goes on writing to a former primary that wakes up."""

    def __init__(self, connection: Connection, node: typing.Optional[str]) -> None:
        self.node, self.is_open = node, True
        self._connection, self._awaits_reply = connection, False

    def finish_earlier_call(self, op: schism.Op) -> None:
        try:
            if self._awaits_reply:
                self._read(op)
        except ERRORS:
            # That call's outcome has been reported as unknown.
            if self._awaits_reply:
                raise schism.Fail("client-blocked: the connection still waits for an earlier reply") from None

    def call(self, op: schism.Op, *command: object) -> None:
        self._awaits_reply = True
        try:
            self._connection.set_timeout(op.timeout)
            self._connection.send(*command)
        except OSError:
            self._close()
            raise
        self._read(op)

    def _read(self, op: schism.Op) -> None:
        if not self._connection.has_input(op.timeout):
            raise TimeoutError("no reply")
        self._awaits_reply = False
        try:
            self._connection.read()
        except (OSError, ReplyError) as error:
            if isinstance(error, OSError) or str(error).startswith(CLOSING_ERRORS):
                self._close()
            raise

    def _close(self) -> None:
        self._connection.close()
        self.is_open = False


class Client:
    _name = os.environ.get("PRIMARY_NAME")

    def __init__(self, nodes):
        self._hosts, self._ids = {name: addr.split(":")[0] for name, addr in nodes.items()}, {}
        ports = {"redis": int(nodes["n1"].split(":")[1]), "sentinel": 26379}
        self._servers = SERVERS or {
            kind: {node: {"port": port, "password": PASSWORDS[kind]} for node in nodes} for kind, port in ports.items()
        }
        self._skipped = 0  # how far after `op.node` the sentinel is that answered last
        self._keeps_connection: typing.Optional[bool] = None
        self._kept: typing.Optional[KeptConnection] = None

    def _server(self, kind: str, node: typing.Optional[str], **address: object) -> Server:
        options = self._servers[kind].get(node) or next(iter(self._servers[kind].values()))
        # A sentinel on a node of a role is known only by its host name.
        return Server(**{**options, "host": self._hosts.get(node, node), **address})

    def _connect(self, op: schism.Op, kind: str, node: typing.Optional[str], **address: object) -> typing.ContextManager[Connection]:
        # With a new connection, a request to an unreachable server is known to have had no effect. In a copy, a TLS handshake
        # and a login for every request would overload the servers.
        return borrow(self._server(kind, node, **address), op.timeout, is_reused=bool(SERVERS))

    def _node_at(self, host: str) -> typing.Optional[str]:
        return next((name for name, other in self._hosts.items() if other == host), None)

    def _sentinel_for(self, node: str) -> str:
        sentinels = list(self._servers["sentinel"])
        return node if node in sentinels else sentinels[list(self._hosts).index(node) % len(sentinels)]

    def _primary_seen_by(self, op: schism.Op, node: str) -> Reply:
        with self._connect(op, "sentinel", self._sentinel_for(node)) as sentinel:
            if not self._name:
                names = [as_fields(group)["name"] for group in sentinel.call("SENTINEL", "MASTERS")]
                if len(names) != 1:
                    raise schism.Fail(f"unavailable: set `primary-name` in `[environment]` to one of {names}")
                self._name = names[0]
            return as_fields(sentinel.call("SENTINEL", "MASTER", self._name))

    def _ask_sentinel(self, op: schism.Op, node: str) -> tuple[str, int]:
        seen = self._primary_seen_by(op, node)
        if {"s_down", "o_down"} & set(seen["flags"].split(",")):
            raise PrimaryIsDown(f"the primary of {self._name} is down")
        return seen["ip"], int(seen["port"])

    def _find_primary(self, op: schism.Op) -> tuple[str, int]:
        """Asks the next sentinel too if one fails or is silent, because waiting for it could outlast a lease.
        Earlier requests stay open, so that the client still works when all links are slow."""
        if op.is_addressed and not (op.f == "add" and is_like_default_driver(op)):
            return self._ask_sentinel(op, op.node)
        nodes = list(self._servers["sentinel"])
        unasked = list(range(self._skipped, self._skipped + len(nodes)))
        pending = {}
        while True:
            if unasked:
                skipped = unasked.pop(0)
                node = nodes[(nodes.index(self._sentinel_for(op.node)) + skipped) % len(nodes)]
                pending[SENTINEL_THREADS.submit(self._ask_sentinel, op, node)] = skipped
            for call in futures.wait(pending, NEXT_SENTINEL_AFTER_S, futures.FIRST_COMPLETED).done:
                self._skipped = pending.pop(call)
                if call.exception() is None or not (pending or unasked):
                    return call.result()

    def _do(self, op, *command):
        """Asks a sentinel for the primary each time. What fails before that answers has sent nothing."""
        op.served_by()  # op.node is only the sentinel
        with contextlib.ExitStack() as stack:
            try:
                host, port = self._find_primary(op)
                primary = stack.enter_context(self._connect(op, "redis", self._node_at(host), host=host, port=port))
            except ERRORS as error:
                raise schism.Fail(f"unreachable: {error}")
            answer = primary.call(*command)
            if answer and WAIT and primary.call("WAIT", WAIT, max(int(op.timeout * 500), 1)) < WAIT:
                raise TimeoutError("too few replicas have it")
        if op.f != "final-read":  # each sentinel's final read must count by itself
            op.served_by(self._node_at(host))
        return answer

    def _do_on_kept_connection(self, op: schism.Op, *command: object) -> None:
        op.served_by()
        if self._kept and self._kept.is_open:
            self._kept.finish_earlier_call(op)
        if not (self._kept and self._kept.is_open):
            try:
                host, port = self._find_primary(op)
                node = self._node_at(host)
                self._kept = KeptConnection(Connection(self._server("redis", node, host=host, port=port), op.timeout), node)
            except ERRORS as error:
                raise schism.Fail(f"unreachable: {error}") from error
        self._kept.call(op, *command)
        op.served_by(self._kept.node)

    def _own(self, op, *command):
        if not self._do(op, "EVAL", IF, 1, prefixed(op.key), self._ids[op.key], *command):
            raise schism.Fail("not-held")

    def acquire(self, op):
        self._ids[op.key] = os.urandom(16).hex()
        if not self._do(op, "SET", prefixed(op.key), self._ids[op.key], "NX", "PX", op.value["ttl_ms"]):
            raise schism.Fail("held")

    def renew(self, op):
        self._own(op, "pexpire", op.value["ttl_ms"])

    def release(self, op):
        self._own(op, "del")

    def add(self, op):
        if self._keeps_connection is None:
            self._keeps_connection = is_like_default_driver(op) and op.process // len(self._hosts) % 2 == 1
        do = self._do_on_kept_connection if self._keeps_connection else self._do
        do(op, "SADD", prefixed(op.key), op.value)
        return op.value

    def final_read(self, op):
        return [int(element) for element in self._do(op, "SMEMBERS", prefixed(op.key))]

    def fill(self, op: schism.Op) -> None:
        self._do(op, "SET", prefixed(f"fill:{op.key}"), os.urandom(op.value))

    def delete_prefix(self, op: schism.Op) -> int:
        address = self._primary_seen_by(op, op.node)
        with self._connect(op, "redis", self._node_at(address["ip"]), host=address["ip"], port=int(address["port"])) as primary:
            return sum(primary.call("DEL", key) for key in primary.scan(starting_with(op.value)))

    def check_access(self, op: schism.Op) -> None:
        for kind, command in (("sentinel", ["PING"]), ("redis", ["EXISTS", prefixed("key")])):
            try:
                with self._connect(op, kind, op.node) as server:
                    server.call(*command)
            except ReplyError as error:
                if str(error).startswith("LOADING"):
                    raise
                raise schism.Fail(f"unauthorized: check `{kind}-password`: {error}")
        try:
            self._replication(op)
            self._primary_seen_by(op, op.node)
        except ReplyError as error:
            raise schism.Fail(f"unauthorized: finding the primary needs INFO, SENTINEL and the right `primary-name`: {error}")

    def replica_state(self, op: schism.Op) -> typing.Optional[Reply]:
        """Locks are left out, because each server expires them by its own clock."""
        if op.node not in self._servers["redis"]:
            return None
        with self._connect(op, "redis", op.node) as server:
            sets = server.scan(starting_with(prefixed("")), "TYPE", "set")
            return {"state": {f"{int(v)} in {key}": "present" for key in sets for v in server.call("SMEMBERS", key)}}

    def _twins(self, op: schism.Op) -> list[str]:
        """The other sentinels that have this one's id, and whose messages it therefore takes for its own."""
        ids = {}
        try:
            for node in self._servers["sentinel"]:
                with borrow(self._server("sentinel", node), op.timeout / 4, is_reused=False) as sentinel:
                    ids[node] = sentinel.call("SENTINEL", "MYID")
        except ERRORS:
            return []
        return [node for node in ids if node != op.node and ids[node] == ids.get(op.node)]

    def _problems(self, op: schism.Op, own: Reply, seen: Reply) -> typing.Iterator[str]:
        """Why the node is not ready. Sentinels may know too many servers, such as a replaced pod at its old address."""
        replicas, sentinels = (len(self._servers[kind]) - 1 for kind in ("redis", "sentinel"))
        if own and own.get("master_link_status") != "up" and int(own["connected_slaves"]) < replicas:
            is_replica = "master_host" in own
            yield "its link to the primary is down" if is_replica else f"{own['connected_slaves']} of {replicas} replicas are connected"
        if not seen:
            return
        if int(seen["num-slaves"]) < replicas:
            cause = "" if seen["runid"] else ", because it cannot reach the primary or is refused by it"
            yield f"its sentinel knows {seen['num-slaves']} of {replicas} replicas{cause}"
        if int(seen["num-other-sentinels"]) < sentinels:
            twins = " and ".join(self._twins(op)) if op.value else ""
            cause = twins and f", because it has the same `sentinel myid` as {twins}"
            yield f"its sentinel knows {seen['num-other-sentinels']} of {sentinels} other sentinels{cause}"
        if "master_host" in own:
            agree = socket.gethostbyname(own["master_host"]) == socket.gethostbyname(seen["ip"])
        else:
            agree = not own or seen["runid"] == own["run_id"]
        if not agree:
            yield "its Redis and its sentinel name different primaries"

    def _replication(self, op: schism.Op) -> Reply:
        """Parsing all of INFO for every poll would cost more CPU time than the servers need."""
        with self._connect(op, "redis", op.node) as server:
            own = server.info("replication")
            return own if "master_host" in own else {**own, **server.info("server")}

    def status(self, op: schism.Op) -> Reply:
        """Whom its Redis follows. A node is ready when its sentinel says the same and knows all others."""
        own = self._replication(op) if op.node in self._servers["redis"] else {}
        has_sentinel = op.node in self._servers["sentinel"]
        # Sentinels on nodes of their own count only for readiness, because a partition may hide them.
        asks_other = op.value and self._hosts.keys().isdisjoint(self._servers["sentinel"])
        seen = self._primary_seen_by(op, op.node) if has_sentinel or asks_other else {}
        problem = next(self._problems(op, own, seen), None)
        if problem and op.value:
            raise schism.Fail(f"unavailable: {problem}")
        followed = own.get("master_host") if own else seen["ip"]
        return {"leader": self._node_at(socket.gethostbyname(followed)) if followed else op.node, "ready": not problem}


schism.serve(Client, release="checks-owner")
