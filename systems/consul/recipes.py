"""The workloads that store data, other than `register`. Each keeps its keys under a prefix named after it."""

import base64
import hashlib
import http.client
import json
import random
import select
import time
import uuid
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

import schism

ERRORS = (OSError, http.client.HTTPException)
POLL_S = 0.1
BATCH = 500


class Request:
    """Sent once, on a connection of its own."""

    def __init__(self, address: str, op: schism.Op, path: str, body: object = None) -> None:
        self.connection = http.client.HTTPConnection(address, timeout=op.timeout)
        try:
            self.connection.connect()
        except OSError as error:
            raise schism.Fail(f"unreachable: {error}") from error
        self.connection.request("PUT" if body else "GET", f"/v1/{path}", json.dumps(body) if body else None)

    def is_answered(self, seconds: float) -> bool:
        return bool(select.select([self.connection.sock], [], [], seconds)[0])

    def reply(self) -> tuple[Any, int]:
        """The body, and the Raft index of the last change that a read reflects."""
        with closing(self.connection):
            response = self.connection.getresponse()
            body = response.read()
        if response.status == 409:  # a transaction was rolled back
            raise schism.Fail("mismatch: conflict")
        if response.status not in (200, 404):
            raise http.client.HTTPException(f"{response.status} {body!r}")
        return json.loads(body) if response.status == 200 else [], int(response.getheader("X-Consul-Index", "0"))


@contextmanager
def definite() -> Iterator[None]:
    """For requests that change nothing."""
    try:
        yield
    except ERRORS as error:
        raise schism.Fail(f"unavailable: {error!r}") from error


def prefix() -> str:
    return f"{schism.hello['workload']}/"


def step(verb: str, key: object, value: object = None, index: int = 0) -> dict[str, Any]:
    """One operation of a transaction. Keys end with a slash, so that `get-tree` reads just one, present or not."""
    data = base64.b64encode(json.dumps(value).encode()).decode()
    return {"KV": {"Verb": verb, "Key": f"{prefix()}{key}/", "Value": data, "Index": index}}


def name_of(key: str) -> str:
    return key.split("/")[1]


def value_of(entry: dict[str, Any]) -> Any:
    return json.loads(base64.b64decode(entry["Value"]))


class Watch:
    """Follows the log of changes on one server with a blocking query, so a lost wake-up makes it fall silent."""

    def __init__(self, address: str, op: schism.Op) -> None:
        self._address, self._next = address, op.value["from"]
        self._query: Request | None = None
        self._index = 0
        self._send(op)

    def _send(self, op: schism.Op) -> Request:
        if self._query is None:
            with definite():
                self._query = Request(self._address, op, f"kv/{prefix()}?recurse&stale&wait=10m&index={self._index}")
        return self._query

    def close(self) -> None:
        if self._query is not None:
            self._query.connection.close()

    def poll(self, op: schism.Op) -> list[Any]:
        query = self._send(op)
        time.sleep(min(POLL_S, op.timeout / 2))  # each reply has the whole log, so changes are batched
        if not query.is_answered(0):
            raise schism.Fail("empty")
        self._query = None
        with definite():
            entries, self._index = query.reply()
        messages = []
        for entry in sorted(entries, key=lambda entry: entry["ModifyIndex"]):
            if (revision := entry["ModifyIndex"]) >= self._next:
                key, value = value_of(entry)
                event = {"revision": revision, "key": key, "type": "delete" if value is None else "put", "value": value}
                messages.append({"events": [event]})
                self._next = revision + 1
        if not messages:
            raise schism.Fail("empty")
        return messages


class Recipes:
    _nodes: dict[str, str]
    _watch: Watch | None = None

    def _get(self, op: schism.Op, path: str) -> tuple[Any, int]:
        with definite():
            return Request(self._nodes[op.node], op, path).reply()

    def _commit(self, op: schism.Op, steps: list[Any]) -> list[Any]:
        """`consistent` applies to a transaction that only reads."""
        outcome, _ = Request(self._nodes[op.node], op, "txn?consistent", steps).reply()
        return [result["KV"] for result in outcome["Results"] or []]

    def _create(self, op: schism.Op, key: object, value: object = None) -> int:
        """Returns the write's Raft index."""
        return int(self._commit(op, [step("set", key, value)])[0]["ModifyIndex"])

    def add(self, op: schism.Op) -> Any:
        if schism.hello["workload"] == "counter":
            with self._transaction(op, ["sum"], 0) as values:
                values["sum"] += op.value
        else:
            self._create(op, op.value)
        return op.value

    def _read_counter(self, op: schism.Op) -> int:
        with self._transaction(op, ["sum"], 0) as values:
            return int(values["sum"])

    def final_read(self, op: schism.Op) -> list[int]:
        """Reads the server's own copy, once it has applied the leader's last change."""
        _, committed = self._get(op, f"kv/{prefix()}?keys&consistent")
        wait_ms = max(int(op.timeout * 500), 1)
        keys, applied = self._get(op, f"kv/{prefix()}?keys&stale&wait={wait_ms}ms&index={max(committed - 1, 0)}")
        if applied < committed:
            raise schism.Fail("unavailable: it has not caught up")
        return [int(name_of(key)) for key in keys]

    def generate(self, op: schism.Op) -> int:
        """A write of an unchanged value would keep its index."""
        return self._create(op, "last", str(uuid.uuid4()))

    def _log_change(self, op: schism.Op) -> dict[str, int]:
        return {"revision": self._create(op, uuid.uuid4().hex, [op.key, op.value])}

    def watch(self, op: schism.Op) -> None:
        if self._watch is not None:
            self._watch.close()
        self._watch = None
        self._watch = Watch(self._nodes[op.node], op)

    def poll(self, op: schism.Op) -> list[Any]:
        if schism.hello["workload"] == "message-log":
            return self._poll_log(op)
        if self._watch is None:
            raise schism.Fail("no-watch")
        return self._watch.poll(op)

    def enqueue(self, op: schism.Op) -> Any:
        self._create(op, op.value)
        return op.value

    def _queued(self, op: schism.Op) -> list[int]:
        return [int(name_of(key)) for key in self._get(op, f"kv/{prefix()}?keys&consistent")[0]]

    def dequeue(self, op: schism.Op) -> int:
        """Deleting a message acknowledges it. If that goes unanswered, it was delivered and may be again."""
        if not (queued := self._queued(op)):
            raise schism.Fail("no-message")
        message = random.choice(queued)  # consumers would otherwise all race for the first
        try:
            with suppress(*ERRORS):
                self._commit(op, [step("get", message), step("delete", message)])
        except schism.Fail as error:
            raise schism.Fail(f"no-message: it was not taken ({error})") from error
        return message

    def drain(self, op: schism.Op) -> list[int]:
        messages = self._queued(op)
        with suppress(schism.Fail, *ERRORS):
            for start in range(0, len(messages), 64):  # Consul's limit for one transaction
                self._commit(op, [step("delete", message) for message in messages[start : start + 64]])
        return messages

    def send(self, op: schism.Op) -> list[Any]:
        """A message is a key, and its offset the Raft index. An idempotent copy has the same key, and is created once."""
        [[_, log, value]] = op.value
        resend, address = schism.hello["params"]["resend"], self._nodes[op.node]
        steps = [step("cas", f"{log}/{uuid.uuid4()}", value)]
        first = Request(address, op, "txn", steps)
        if resend != "never" and not first.is_answered(op.timeout / 2):
            copy = steps if resend == "idempotent" else [step("cas", f"{log}/{uuid.uuid4()}", value)]
            with suppress(schism.Fail, *ERRORS):  # says nothing about the first
                return self._sent(Request(address, op, "txn", copy), log, value)
            try:
                return self._sent(first, log, value)
            except schism.Fail as error:
                raise RuntimeError("the copy was stored, but its reply was lost") from error
        return self._sent(first, log, value)

    @staticmethod
    def _sent(request: Request, log: str, value: int) -> list[Any]:
        return [["send", log, [request.reply()[0]["Results"][0]["KV"]["ModifyIndex"], value]]]

    def _poll_log(self, op: schism.Op) -> list[Any]:
        [[_, log, start]] = op.value
        entries, _ = self._get(op, f"kv/{prefix()}{log}/?recurse&consistent")
        messages = sorted([entry["ModifyIndex"], value_of(entry)] for entry in entries if entry["ModifyIndex"] >= start)
        return [["poll", {log: messages[:BATCH]}]]

    def assign(self, op: schism.Op) -> None:
        """Each poll names its offset, so there is no position to reset."""

    @contextmanager
    def _transaction(self, op: schism.Op, keys: Iterable[Any], absent: Any = None) -> Iterator[dict[Any, Any]]:
        """Yields a snapshot of the keys to be changed, and commits the changes if no key's index has changed."""
        names = {str(key): key for key in keys}
        with definite():
            results = self._commit(op, [step("get-tree", name) for name in names])
        found = {names[name_of(entry["Key"])]: entry for entry in results}
        before = {key: value_of(found[key]) if key in found else absent for key in names.values()}
        values = dict(before)
        yield values
        if values != before:
            steps = []
            for key, value in values.items():
                check = "check-index" if key in found else "check-not-exists"
                index = found[key]["ModifyIndex"] if key in found else 0
                steps.append(step(check if value == before[key] else "cas", key, value, index))
            self._commit(op, steps)

    def txn(self, op: schism.Op) -> list[Any]:
        result = []
        with self._transaction(op, (key for _, key, _ in op.value)) as values:
            for kind, key, value in op.value:
                if kind != "r":
                    values[key] = [*(values[key] or []), value] if kind == "append" else value
                result.append([kind, key, values[key] if kind == "r" else value])
        return result

    def transfer(self, op: schism.Op) -> Any:
        source, target, amount = op.value["from"], op.value["to"], op.value["amount"]
        with self._transaction(op, (source, target), schism.hello["params"]["opening_balance"]) as balances:
            if balances[source] < amount:
                raise schism.Fail("mismatch: insufficient funds")
            balances[source] -= amount
            balances[target] += amount
        return op.value

    def _read_balances(self, op: schism.Op) -> dict[str, int]:
        params = schism.hello["params"]
        with self._transaction(op, params["accounts"], params["opening_balance"]) as balances:
            return balances

    def replica_state(self, op: schism.Op) -> dict[str, Any]:
        state = {}
        for entry in self._get(op, "kv/?recurse&stale")[0]:
            digest = hashlib.sha256((entry["Value"] or "").encode()).hexdigest()[:12]
            state[entry["Key"]] = f"value {digest}, index {entry['ModifyIndex']}, session {entry.get('Session')}"
        return {"state": state}
