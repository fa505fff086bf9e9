"""One connection to a Redis or a sentinel.

An assessment runs nine clients beside each cluster. With redis-py, they needed more than twice the CPU time of its servers.
"""

from __future__ import annotations

import contextlib
import functools
import os
import select
import socket
import threading
import typing
from collections.abc import Iterator

if typing.TYPE_CHECKING:
    import ssl


class ReplyError(Exception):
    """The server has answered with an error."""


class Server(typing.NamedTuple):
    host: str
    port: int
    username: str | None = None
    password: str | None = None
    tls: bool = False
    commands: dict[str, str] | None = None  # the new names of renamed commands
    moved_port: int = 0  # where the sentinel of a replaced host listens


_handshakes: dict[tuple[str, int], threading.Lock] = {}
_idle: dict[tuple[str, int], list[Connection]] = {}


@functools.cache
def _tls_context() -> ssl.SSLContext:
    # Most clients need neither module, and importing them takes as long as the rest of a start.
    import ssl
    import tempfile

    context = ssl.create_default_context(cadata=os.environ["TLS_CA"])
    with tempfile.NamedTemporaryFile("w") as file:
        print(os.environ["TLS_KEY"], os.environ["TLS_CERT"], sep="\n", file=file, flush=True)
        context.load_cert_chain(file.name)
    return context


def _open(server: Server, timeout_s: float) -> socket.socket:
    try:
        plain = socket.create_connection((server.host, server.port), timeout_s)
    except ConnectionRefusedError:
        if not server.moved_port:
            raise
        plain = socket.create_connection((server.host, server.moved_port), timeout_s)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if not server.tls:
        return plain
    # Redis has one thread. If all workers shook hands at once, each would time out and start again.
    turn = _handshakes.setdefault((server.host, server.port), threading.Lock())
    with plain:
        if not turn.acquire(timeout=timeout_s):
            raise TimeoutError("another handshake is in progress")
        try:
            return _tls_context().wrap_socket(plain, server_hostname=server.host)
        finally:
            turn.release()


class Connection:
    """It never sends a command twice. An `OSError` leaves it unusable."""

    def __init__(self, server: Server, timeout_s: float) -> None:
        self._commands = server.commands or {}
        self._socket = _open(server, timeout_s)
        self._replies = self._socket.makefile("rb")
        if server.password or server.username:
            self.call("AUTH", *filter(None, [server.username]), server.password or "")

    def close(self) -> None:
        self._replies.close()
        self._socket.close()

    def set_timeout(self, timeout_s: float) -> None:
        self._socket.settimeout(timeout_s)

    def has_input(self, timeout_s: float = 0) -> bool:
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        return bool(poll.poll(1000 * timeout_s))

    def call(self, name: str, *arguments: object) -> typing.Any:
        self.send(name, *arguments)
        return self.read()

    def send(self, name: str, *arguments: object) -> None:
        words = [word if isinstance(word, bytes) else str(word).encode() for word in (self._commands.get(name, name), *arguments)]
        self._socket.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words))

    def read(self) -> typing.Any:
        line = self._replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server has closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"$" and rest != b"-1":
            text = self._replies.read(int(rest) + 2)
            if len(text) < int(rest) + 2:
                raise ConnectionError("the server has closed the connection")
            return text[:-2].decode(errors="surrogateescape")
        if kind in (b"$", b"*") and rest == b"-1":
            return None
        if kind == b"*":
            return [self.read() for _ in range(int(rest))]
        if kind == b":":
            return int(rest)
        if kind == b"+":
            return rest.decode()
        if kind == b"-":
            raise ReplyError(rest.decode(errors="replace"))
        raise ConnectionError("the reply is not in the protocol of Redis")

    def scan(self, pattern: str, *options: str) -> Iterator[str]:
        cursor = None
        while cursor != "0":
            cursor, keys = self.call("SCAN", cursor or 0, "MATCH", pattern, "COUNT", 1000, *options)
            yield from keys

    def info(self, section: str) -> dict[str, str]:
        return dict(line.split(":", 1) for line in self.call("INFO", section).splitlines() if ":" in line)


def _take_idle(server: Server) -> Connection | None:
    idle = _idle.get((server.host, server.port), [])
    with contextlib.suppress(IndexError):
        # Only a connection that its server has closed has input.
        while (connection := idle.pop()).has_input():
            connection.close()
        return connection
    return None


@contextlib.contextmanager
def borrow(server: Server, timeout_s: float, is_reused: bool) -> Iterator[Connection]:
    """Lends a connection to one operation. The process keeps one that `is_reused` for the next."""
    connection = _take_idle(server) or Connection(server, timeout_s)
    connection.set_timeout(timeout_s)
    is_usable = False
    try:
        yield connection
        is_usable = True
    except ReplyError:
        is_usable = True
        raise
    finally:
        if is_usable and is_reused:
            _idle.setdefault((server.host, server.port), []).append(connection)
        else:
            connection.close()
