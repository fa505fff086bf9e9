"""Registers, a set, a counter and ids on Redis Cluster. Each reply names its shard and the server that was asked."""

import os
import sys
from dataclasses import dataclass
from typing import Any

import redis
import schism
from redis.backoff import NoBackoff
from redis.crc import key_slot
from redis.retry import Retry

WAIT = int(sys.argv[1])
PASSWORD = os.environ.get("REDIS_PASSWORD")
SLOTS, SHARDS = 16384, 3
SET_PARTS = ("b", "c", "a")  # their slots are in the first, second and third shard
SWAP = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('set', KEYS[1], ARGV[2]) and 1 or 0"


def shard_of(slot: int) -> str:
    """redis-cli gives each master a third of the slots, rounded to the nearest slot."""
    return f"s{(2 * slot + 1) * SHARDS // (2 * SLOTS) + 1}"


@dataclass
class Peer:
    """One line of CLUSTER NODES."""

    id: str
    name: str
    flags: set[str]
    master: str
    epoch: int
    shard: str | None


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._addresses = nodes
        self._names = {address: name for name, address in nodes.items()}
        self._idle: dict[str, redis.Connection] = {}
        self._masters: dict[str, str] = {}

    def _send(self, op: schism.Op, node: str, *command: object) -> Any:
        connection = self._idle.pop(node, None)
        if connection is None:
            host, port = self._addresses[node].split(":")
            once = Retry(NoBackoff(), 0)
            connection = redis.Connection(
                host, int(port), socket_timeout=op.timeout, decode_responses=True, retry=once, password=PASSWORD
            )
            try:
                connection.connect()
            except redis.RedisError as error:
                raise schism.Fail(f"unreachable: {error}") from error
        connection.send_command(*command)
        try:
            reply = connection.read_response()
        except redis.BusyLoadingError as error:
            raise schism.Fail(f"unavailable: {error}") from error
        except redis.ResponseError as error:
            reply = error
        self._idle[node] = connection
        return reply

    def _route(self, op: schism.Op, key: str, *command: object, writes: bool = False) -> Any:
        """Sends a command to the master of its key. A redirection executes nothing, so one is followed."""
        shard = shard_of(key_slot(key.encode()))
        node = self._masters.pop(shard, op.node)
        for _ in range(2):
            op.served_by(node, shard)
            reply = self._send(op, node, *command)
            master = self._names.get(str(reply).split()[-1]) if isinstance(reply, redis.ResponseError) else None
            if master is None:
                break
            node = master
        if isinstance(reply, redis.ResponseError):
            raise schism.Fail(f"{'not-leader' if master else 'unavailable'}: {reply}")
        if writes and WAIT:
            try:
                acknowledged = self._send(op, node, "WAIT", WAIT, max(int(op.timeout * 500), 1))
            except schism.Fail as error:  # the write has been executed
                raise TimeoutError(f"WAIT was refused: {error}") from error
            if not isinstance(acknowledged, int) or acknowledged < WAIT:
                raise TimeoutError("too few replicas have the write")
        self._masters[shard] = node
        return reply

    def read(self, op: schism.Op) -> int | None:
        value = self._route(op, op.key, "GET", op.key)
        if value is None:
            return 0 if schism.hello["workload"] == "counter" else None
        return int(value)

    def write(self, op: schism.Op) -> Any:
        self._route(op, op.key, "SET", op.key, op.value, writes=True)
        return op.value

    def cas(self, op: schism.Op) -> Any:
        if not self._route(op, op.key, "EVAL", SWAP, 1, op.key, *op.value, writes=True):
            raise schism.Fail("mismatch")
        return op.value

    def add(self, op: schism.Op) -> Any:
        if schism.hello["workload"] == "counter":
            self._route(op, op.key, "INCRBY", op.key, op.value, writes=True)
        else:
            part = SET_PARTS[op.value % SHARDS]
            self._route(op, part, "SADD", part, op.value, writes=True)
        return op.value

    def generate(self, op: schism.Op) -> int:
        return int(self._route(op, "id", "INCR", "id", writes=True))

    def final_read(self, op: schism.Op) -> list[int]:
        self._masters.clear()
        elements = [int(element) for part in SET_PARTS for element in self._route(op, part, "SMEMBERS", part)]
        op.served_by()  # all shards did
        return elements

    def _peers(self, op: schism.Op) -> list[Peer]:
        peers = []
        for line in self._send(op, op.node, "CLUSTER", "NODES").splitlines():
            node_id, address, flags, master, _, _, epoch, _, *slots = line.split()
            shard = shard_of(int(slots[0].split("-")[0])) if slots else None
            name = self._names.get(address.split("@")[0], op.node)
            peers.append(Peer(node_id, name, set(flags.split(",")), master, int(epoch), shard))
        return peers

    def _is_ready(self, op: schism.Op, peers: list[Peer]) -> bool:
        replicas = sum("slave" in peer.flags for peer in peers)
        state = self._send(op, op.node, "CLUSTER", "INFO") + self._send(op, op.node, "INFO", "replication")
        is_formed = replicas == len(self._addresses) - SHARDS and "cluster_state:ok" in state
        is_orphan = any("myself" in peer.flags and "slave" in peer.flags for peer in peers) and "status:down" in state
        return is_formed and not is_orphan

    def replica_state(self, op: schism.Op) -> dict[str, Any]:
        def ask(*command: object) -> Any:
            if isinstance(reply := self._send(op, op.node, *command), redis.ResponseError):
                raise reply
            return reply

        [shard] = self.status(op)["groups"]
        state = {}
        try:
            ask("READONLY")
            for key in ask("KEYS", "*"):
                if ask("TYPE", key) == "set":
                    state.update({f"{element} in {key}": "present" for element in ask("SMEMBERS", key)})
                else:
                    state[key] = ask("GET", key)
        finally:
            self._idle.pop(op.node, None)  # no other read may use a connection that replicas answer
        return {"group": shard, "state": state}

    def status(self, op: schism.Op) -> dict[str, Any]:
        """A server reports its own shard. The masters of all shards vote, and the term is the master's epoch."""
        peers = self._peers(op)
        me = next(peer for peer in peers if "myself" in peer.flags)
        master = next((peer for peer in peers if peer.id == me.master), me)
        if master.shard is None:
            return {"groups": {}, "ready": False}
        group = {
            "leader": None if master.flags & {"fail", "fail?"} else master.name,
            "term": master.epoch,
            "voters": [peer.name for peer in peers if peer.shard],
        }
        return {"groups": {master.shard: group}, "ready": not op.value or self._is_ready(op, peers)}


schism.serve(Client)
