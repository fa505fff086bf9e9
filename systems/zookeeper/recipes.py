"""The workloads that store data, other than `register`. Each keeps its znodes below one named after it."""

import hashlib
import json
import random
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import schism
from kazoo.exceptions import (
    BadVersionError,
    KazooException,
    NodeExistsError,
    NoNodeError,
    RolledBackError,
)
from kazoo.handlers.threading import KazooTimeoutError

ERRORS = (KazooException, KazooTimeoutError)
POLL_S = 0.1
BATCH = 500


def reply(op: schism.Op, result: Any) -> Any:
    op.wait(result.wait)
    return result.get_nowait()


def checked(results: list[Any]) -> list[Any]:
    """Raises the error that rolled a transaction back."""
    for result in results:
        if isinstance(result, Exception) and not isinstance(result, RolledBackError):
            raise result
    return results


def commit(op: schism.Op, transaction: Any) -> None:
    checked(reply(op, transaction.commit_async()))


def catch_up(op: schism.Op, session: Any) -> None:
    """A write needs a quorum, unlike `sync`. The session's next read sees all that was committed before it."""
    reply(op, session.set_async("/", b""))


@contextmanager
def definite() -> Iterator[None]:
    """For requests that change none of the workload's data."""
    try:
        yield
    except ERRORS as error:
        raise schism.Fail(f"unavailable: {error!r}") from error


def root() -> str:
    return f"/{schism.hello['workload']}"


def create_entry(op: schism.Op, session: Any, label: object) -> int:
    """Creates a sequential znode, and returns its position from 1. Its name holds the label, so a listing has all."""
    return position(reply(op, session.create_async(f"{root()}/{label}@", sequence=True)))


def position(path: str) -> int:
    return int(path.rpartition("@")[2]) + 1


def entries(names: Iterable[str]) -> list[tuple[int, str, str]]:
    """The position, label and path of each entry, in order."""
    return sorted((position(name), name.rpartition("@")[0], f"{root()}/{name}") for name in names)


class Watch:
    """Follows the log of changes. It lists the log only after a notification, so a lost one makes it fall silent."""

    def __init__(self, op: schism.Op, session: Any) -> None:
        self._session, self._next = session, op.value["from"]
        self._fired, self._is_dropped = threading.Event(), False
        self._backlog = self._list(op)

    def _notify(self, event: Any) -> None:
        self._is_dropped |= event.type == "NONE"  # kazoo drops its watches with the connection
        self._fired.set()

    def _list(self, op: schism.Op) -> list[Any]:
        self._fired.clear()
        with definite():
            names = reply(op, self._session.get_children_async(root(), self._notify))
        messages = []
        for revision, label, _ in entries(names):
            if revision >= self._next:
                key, value = json.loads(label)
                event = {"revision": revision, "key": key, "type": "delete" if value is None else "put", "value": value}
                messages.append({"events": [event]})
                self._next = revision + 1
        return messages

    def poll(self, op: schism.Op) -> list[Any]:
        messages, self._backlog = self._backlog, []
        if not messages:
            time.sleep(min(POLL_S, op.timeout / 2))  # a listing grows with the log, so changes are batched
            if self._is_dropped:
                raise schism.Fail("no-watch: the connection was lost")
            if not (self._fired.is_set() and (messages := self._list(op))):
                raise schism.Fail("empty")
        return messages


class Recipes:
    _session: Callable[..., Any]
    _has_root = False
    _watch: Watch | None = None

    def _open(self, op: schism.Op) -> Any:
        session = self._session(op)
        session.await_connection(op)
        if not self._has_root:
            with definite(), suppress(NodeExistsError):
                reply(op, session.create_async(root()))
            self._has_root = True
        return session

    def _latest_entries(self, op: schism.Op) -> list[tuple[int, str, str]]:
        session = self._open(op)
        with definite():
            catch_up(op, session)
            return entries(reply(op, session.get_children_async(root())))

    def add(self, op: schism.Op) -> Any:
        """The counter is a znode's version, which one transaction raises by the whole amount."""
        session = self._open(op)
        if schism.hello["workload"] == "counter":
            transaction = session.transaction()
            for _ in range(op.value):
                transaction.set_data(root(), b"")
            commit(op, transaction)
        else:
            create_entry(op, session, op.value)
        return op.value

    def _read_counter(self, op: schism.Op) -> int:
        session = self._open(op)
        catch_up(op, session)
        return int(reply(op, session.get_async(root()))[1].version)

    def final_read(self, op: schism.Op) -> list[int]:
        return [int(label) for _, label, _ in self._latest_entries(op)]

    def generate(self, op: schism.Op) -> int:
        return create_entry(op, self._open(op), "id")

    def _log_change(self, op: schism.Op) -> dict[str, int]:
        return {"revision": create_entry(op, self._open(op), json.dumps([op.key, op.value]))}

    def watch(self, op: schism.Op) -> None:
        self._watch = None
        self._watch = Watch(op, self._open(op))

    def poll(self, op: schism.Op) -> list[Any]:
        if schism.hello["workload"] == "message-log":
            return self._poll_log(op)
        if self._watch is None:
            raise schism.Fail("no-watch")
        return self._watch.poll(op)

    def enqueue(self, op: schism.Op) -> Any:
        create_entry(op, self._open(op), op.value)
        return op.value

    def dequeue(self, op: schism.Op) -> int:
        """Deleting a message acknowledges it. If that goes unanswered, it was delivered and may be again."""
        session = self._open(op)
        with definite():
            oldest = entries(reply(op, session.get_children_async(root())))[:10]
        if not oldest:
            raise schism.Fail("no-message")
        _, label, path = random.choice(oldest)  # consumers would otherwise all race for the first
        with suppress(*ERRORS):
            try:
                reply(op, session.delete_async(path))
            except NoNodeError:
                raise schism.Fail("no-message: another consumer took it") from None
        return int(label)

    def drain(self, op: schism.Op) -> list[int]:
        messages, session = self._latest_entries(op), self._session(op)
        for deletion in [session.delete_async(path) for _, _, path in messages]:
            with suppress(*ERRORS):
                reply(op, deletion)
        return [int(label) for _, label, _ in messages]

    def send(self, op: schism.Op) -> list[Any]:
        """All logs share one sequence. An idempotent send also creates a marker, which makes its copy fail."""
        [[_, log, value]] = op.value
        session, resend, marker = self._open(op), schism.hello["params"]["resend"], f"/sent-{uuid.uuid4()}"

        def attempt() -> Any:
            transaction = session.transaction()
            transaction.create(f"{root()}/{json.dumps([log, value])}@", sequence=True)
            if resend == "idempotent":
                transaction.create(marker)
            return transaction.commit_async()

        first = attempt()
        if resend != "never" and not first.wait(op.timeout / 2):
            attempt()  # a session's replies arrive in order
        return [["send", log, [position(checked(reply(op, first))[0]), value]]]

    def _poll_log(self, op: schism.Op) -> list[Any]:
        [[_, log, start]] = op.value
        later = ((offset, *json.loads(label)) for offset, label, _ in self._latest_entries(op) if offset >= start)
        return [["poll", {log: [[offset, value] for offset, name, value in later if name == log][:BATCH]}]]

    def assign(self, op: schism.Op) -> None:
        """Each poll names its offset, so there is no position to reset."""

    @contextmanager
    def _transaction(self, op: schism.Op, keys: Iterable[Any], absent: Any = None) -> Iterator[dict[Any, Any]]:
        """Yields the keys' values to be changed, and commits if no version has changed. The reads may be stale and
        are no snapshot, so a transaction that only reads is validated too."""
        session = self._open(op)
        before, versions = {}, {}
        with definite():
            for key, result in {key: session.get_async(f"{root()}/{key}") for key in set(keys)}.items():
                before[key] = absent
                with suppress(NoNodeError):
                    data, stat = reply(op, result)
                    before[key], versions[key] = json.loads(data), stat.version
        values = dict(before)
        yield values
        transaction = session.transaction()
        for key, value in values.items():
            path, data, is_written = f"{root()}/{key}", json.dumps(value).encode(), value != before[key]
            if key not in versions:
                transaction.create(path, data)
                if not is_written:  # there is no check for absence
                    transaction.delete(path)
            elif is_written:
                transaction.set_data(path, data, versions[key])
            else:
                transaction.check(path, versions[key])
        try:
            commit(op, transaction)
        except (BadVersionError, NodeExistsError):
            raise schism.Fail("mismatch: conflict") from None

    def txn(self, op: schism.Op) -> list[Any]:
        result = []
        with self._transaction(op, (key for _, key, _ in op.value)) as values:
            for step, key, value in op.value:
                if step != "r":
                    values[key] = [*(values[key] or []), value] if step == "append" else value
                result.append([step, key, values[key] if step == "r" else value])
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
        """Every server answers reads from its own tree. An entry's name is all of its content."""
        session, state = self._session(op), {}
        session.await_connection(op)
        with definite():
            paths = [f"/{name}" for name in reply(op, session.get_children_async("/")) if name != "zookeeper"]
            while paths:
                reads, paths = {path: session.get_async(path) for path in paths}, []
                for path, result in reads.items():
                    data, stat = reply(op, result)
                    digest = hashlib.sha256(data or b"").hexdigest()[:12]
                    state[path] = f"data {digest}, version {stat.version}, zxid {stat.mzxid:#x}"
                    for name in reply(op, session.get_children_async(path)) if stat.numChildren else []:
                        if "@" in name:
                            state[f"{path}/{name}"] = "present"
                        else:
                            paths.append(f"{path}/{name}")
        return {"state": state}
