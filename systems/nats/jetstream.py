"""The workloads `queue` and `message-log`. Like `watch`, each has a stream of its name, replicated on all nodes."""

import base64
import json
import os
import select
import socket
import ssl
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from typing import Any, NamedTuple, Self

import schism

WORKLOADS = ("queue", "message-log", "watch")
PADDING = int(os.environ.get("PADDING", "0"))
STORAGE = os.environ.get("STORAGE", "file")
# Describes servers with a configuration of their own. `names` has the names of n1, n2 and so on, and `stream` has
# settings of every stream. Each entry of `servers` has `login`, with fields of CONNECT, and `tls`, which is "first" or
# "after-info". Their store is in `data`.
DEPLOYMENT = json.loads(os.environ.get("DEPLOYMENT_JSON") or "{}")
OPTIONS = {"verbose": False, "headers": True, "no_responders": True}
# A system that extends this one may replace it, for example to log in.
HELLO = f"CONNECT {json.dumps(OPTIONS)}\r\n"
CONSUMER = "queue.workers"
BATCH = 200
IDLE_S = 1
NO_MESSAGE = 10037
NOT_FOUND = "404"
REQUESTS_PENDING = "408"  # other requests have claimed all of a consumer's messages
NO_RESPONDERS = "503"  # the server delivered the request to no subscriber, so it had no effect


class Message(NamedTuple):
    reply_to: str
    headers: str
    body: str  # empty in a status message

    def status(self) -> str:
        """The code in a first line such as `NATS/1.0 503`, or else an empty string."""
        return self.headers.partition("\r\n")[0].removeprefix("NATS/1.0").strip()[:3]

    def sequence(self) -> str:
        """From `$JS.ACK.[domain.account.]stream.consumer.deliveries.sequence...`, which has 9 tokens or at least 11."""
        tokens = self.reply_to.split(".")
        return tokens[5 if len(tokens) == 9 else 7]

    def delivery(self) -> str:
        """The consumer's own sequence number, which follows the stream's."""
        tokens = self.reply_to.split(".")
        return tokens[6 if len(tokens) == 9 else 8]


def placement(nodes: dict[str, str]) -> dict[str, Any]:
    return {"storage": STORAGE, "num_replicas": int(os.environ.get("REPLICAS", len(nodes))), **DEPLOYMENT.get("stream", {})}


@cache
def tls_context() -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=os.environ["TLS_CA"])
    # Python loads a key only from a file, and this one is never on a disk.
    with os.fdopen(os.memfd_create("key"), "w") as file:
        print(os.environ["TLS_KEY"], os.environ["TLS_CERT"], sep="\n", file=file, flush=True)
        context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
    return context


@cache
def access(address: str) -> dict[str, Any]:
    """The server's entry in `servers`, if there is one."""
    entries = zip(schism.hello["nodes"], DEPLOYMENT.get("servers", []))
    return next((entry for node, entry in entries if node["addr"] == address), {})


def connect(address: str, timeout: float) -> socket.socket:
    host, port = address.split(":")
    plain = socket.create_connection((host, int(port)), timeout)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if not access(address).get("tls"):
        return plain
    with plain:
        if access(address)["tls"] == "after-info":
            with plain.makefile("rb") as lines:
                lines.readline()
        return tls_context().wrap_socket(plain, server_hostname=host)


class Connection:
    """Each operation or watch has its own subscription, so that no late reply is mistaken for that of another."""

    def __init__(self, address: str, op: schism.Op) -> None:
        try:
            self._socket = connect(address, op.timeout)
        except OSError as error:
            raise schism.Fail(f"unreachable: {error}") from error
        self._last_error = ""
        self._subscription = 1
        self.op, self._buffer, self.inbox = op, b"", f"_INBOX.{uuid.uuid4().hex}"
        login = access(address).get("login")
        hello = f"CONNECT {json.dumps(OPTIONS | login)}\r\n" if login else HELLO
        self._socket.sendall(f"{hello}SUB {self.inbox} 1\r\n".encode())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._socket.close()

    def reuse(self, op: schism.Op) -> bool:
        """Starts another operation, unless the server has sent something, which may be the connection's end."""
        if select.select([self._socket], [], [], 0)[0]:
            return False
        self.op, self.inbox = op, f"_INBOX.{uuid.uuid4().hex}"
        self._subscription += 1
        self._socket.sendall(f"UNSUB {self._subscription - 1}\r\nSUB {self.inbox} {self._subscription}\r\n".encode())
        return True

    def publish(self, subject: str, body: str = "", header: str = "") -> None:
        if PADDING and not subject.startswith("$JS."):
            header += f"Padding: {'x' * PADDING}\r\n"
        head = f"NATS/1.0\r\n{header}\r\n"
        command = f"HPUB {subject} {self.inbox} {len(head)}"
        self._socket.sendall(f"{command} {len(head + body)}\r\n{head}{body}\r\n".encode())

    def receive(self, reserve: float = 0.001) -> Message:
        """Raises TimeoutError when only `reserve` seconds of the operation's time are left."""
        while True:
            line, complete, rest = self._buffer.partition(b"\r\n")
            if complete and not line.startswith((b"MSG", b"HMSG")):
                self._buffer = rest
                if line == b"PING":
                    self._socket.sendall(b"PONG\r\n")
                elif line.startswith(b"-ERR"):
                    self._last_error = f": {line.decode()}"
            elif complete and len(rest) >= (size := int(line.split()[-1])):
                self._buffer = rest[size:]
                headers, _, body = rest[:size].decode().rpartition("\r\n\r\n")
                if int(line.split()[2]) == self._subscription:
                    return Message(line.split()[3].decode(), headers, body)
            elif not self.op.wait(lambda seconds: select.select([self._socket], [], [], seconds)[0], -reserve):
                raise TimeoutError("no reply")
            else:
                self._read()

    def _read(self) -> None:
        """Does not block, because a readable TLS socket may have only a session ticket."""
        timeout = self._socket.gettimeout()
        self._socket.settimeout(0)
        with suppress(ssl.SSLWantReadError):
            if not (data := self._socket.recv(65536)):
                raise ConnectionError(f"closed by the server{self._last_error}")
            self._buffer += data
        self._socket.settimeout(timeout)

    def reply(self, reserve: float = 0.001) -> Any:
        message = self.receive(reserve)
        return json.loads(message.body) if message.body else {"error": {"status": message.status()}}

    def api(self, name: str, body: object = None) -> Any:
        self.publish(f"$JS.API.{name}", "" if body is None else json.dumps(body))
        return self.reply()


idle: dict[str, list[tuple[float, Connection]]] = {}


def ask(address: str, op: schism.Op, subject: str, body: str, header: str) -> Message:
    """A TLS handshake costs far more than a request, so a TLS connection that has just answered is used again."""
    pool = idle.setdefault(address, [])
    try:
        while True:
            since, server = pool.pop(0)
            if time.monotonic() - since < IDLE_S and server.reuse(op):
                break
            server.close()
    except IndexError:
        server = Connection(address, op)
    with ExitStack() as closing:
        closing.enter_context(server)
        server.publish(subject, body, header)
        answer = server.receive()
        if access(address).get("tls"):
            closing.pop_all()
            pool.append((time.monotonic(), server))
    return answer


def checked(reply: Any) -> Any:
    if "error" in reply:
        raise RuntimeError(reply["error"])
    return reply


def request_messages(server: Connection, count: int) -> None:
    server.publish(f"$JS.API.CONSUMER.MSG.NEXT.{CONSUMER}", json.dumps({"batch": count, "no_wait": True}))


def pull(server: Connection, count: int) -> list[Message]:
    request_messages(server, count)
    messages: list[Message] = []
    while len(messages) < count and (message := server.receive()).body:
        messages.append(message)
    return messages


def acknowledge(server: Connection, messages: list[Message]) -> list[int]:
    """The messages were delivered even if this fails; NATS may then deliver them again."""
    with suppress(OSError):
        for message in messages:
            server.publish(message.reply_to, "+ACK")
        for _ in messages:
            server.receive()
    return [int(message.body) for message in messages]


class Streams:
    _nodes: dict[str, str]
    _exists = False

    @contextmanager
    def _definite(self, op: schism.Op) -> Iterator[Connection]:
        """For requests that neither add nor remove a message."""
        try:
            with Connection(self._nodes[op.node], op) as server:
                yield server
        except (OSError, RuntimeError) as error:
            raise schism.Fail(f"unavailable: {error}") from error

    def _create(self, op: schism.Op) -> None:
        name = schism.hello["workload"]
        with self._definite(op) as server:
            if "error" in server.api(f"STREAM.INFO.{name}"):
                stream = {"name": name, "subjects": [f"{name}.*"], **placement(self._nodes)}
                checked(server.api(f"STREAM.CREATE.{name}", stream))
            if name == "queue" and "error" in server.api(f"CONSUMER.INFO.{CONSUMER}"):
                wait = schism.hello["params"]["redeliver_after_ms"] * 1_000_000
                config = {"durable_name": "workers", "ack_policy": "explicit", "ack_wait": wait, "max_ack_pending": -1}
                checked(server.api(f"CONSUMER.DURABLE.CREATE.{CONSUMER}", {"stream_name": name, "config": config}))
        Streams._exists = True

    def _store(self, op: schism.Op, subject: str, value: int | str, resend: str = "never") -> int:
        if not self._exists:
            self._create(op)
        header = f"Nats-Msg-Id: {uuid.uuid4()}\r\n" if resend == "idempotent" else ""
        with Connection(self._nodes[op.node], op) as server:
            server.publish(subject, str(value), header)
            try:
                reply = server.reply() if resend == "never" else server.reply(op.timeout / 2)
            except TimeoutError:
                if resend == "never":
                    raise
                # The first copy may be stored, so no reply to the second is a definite failure.
                server.publish(subject, str(value), header)
                return self._sequence(server.reply())
        if reply.get("error", {}).get("status") == NO_RESPONDERS:
            Streams._exists = False
            raise schism.Fail("unavailable: no responders")
        return self._sequence(reply)

    def _sequence(self, reply: Any) -> int:
        Streams._exists = "error" not in reply  # a restart may have lost the stream itself
        if sequence := int(checked(reply)["seq"]):
            return sequence
        # Some 2.10 servers answer a resend like this while its first copy is uncommitted.
        raise RuntimeError(f"acknowledged without a sequence: {reply}")

    def enqueue(self, op: schism.Op) -> Any:
        self._store(op, "queue.jobs", op.value)
        return op.value

    def dequeue(self, op: schism.Op) -> int:
        with self._definite(op) as server:
            request_messages(server, 1)
            if (message := server.receive()).body:
                return acknowledge(server, [message])[0]
        if message.status() in (NOT_FOUND, REQUESTS_PENDING):
            raise schism.Fail("no-message")
        raise schism.Fail(f"unavailable: status {message.status()}")

    def drain(self, op: schism.Op) -> list[int]:
        """Waits for redeliveries. It acknowledges last, so that an attempt that fails takes nothing."""
        held: dict[str, Message] = {}
        while op.timeout > 0.1:
            with self._definite(op) as server:
                batch = pull(server, BATCH)
            held.update((message.sequence(), message) for message in batch)
            with self._definite(op) as server:
                state = checked(server.api(f"CONSUMER.INFO.{CONSUMER}"))
                stream = checked(server.api("STREAM.INFO.queue"))
                led = len(self._nodes) == 1 or all(info.get("cluster", {}).get("leader") for info in (state, stream))
                at_end = state["delivered"]["stream_seq"] >= stream["state"]["last_seq"]
                if led and at_end and state["num_ack_pending"] <= len(held):
                    return acknowledge(server, list(held.values()))
            if not batch:
                time.sleep(0.05)
        raise schism.Fail("unavailable: messages are still pending; `op-timeout` must exceed `redeliver-after`")

    def send(self, op: schism.Op) -> list[Any]:
        [[_, log, value]] = op.value
        return [["send", log, [self._store(op, f"message-log.{log}", value, schism.hello["params"]["resend"]), value]]]

    def poll(self, op: schism.Op) -> list[Any]:
        """A log is a subject, and offsets are the stream's sequence numbers."""
        [[_, log, start]] = op.value
        messages: list[list[int]] = []
        reserve = op.timeout / 2
        with self._definite(op) as server:
            while len(messages) < BATCH and op.timeout > reserve:
                reply = server.api("STREAM.MSG.GET.message-log", {"seq": start, "next_by_subj": f"message-log.{log}"})
                if reply.get("error", {}).get("err_code") == NO_MESSAGE:
                    break
                message = checked(reply)["message"]
                # Two servers may answer one request during an election.
                if message["seq"] < start:
                    break
                messages.append([message["seq"], int(base64.b64decode(message["data"]))])
                start = message["seq"] + 1
        return [["poll", {log: messages}]]

    def assign(self, op: schism.Op) -> None:
        """Each poll names its offset, so there is no position to reset."""
