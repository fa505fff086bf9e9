import functools
import json
import os
import re
import socket
import ssl
import sys
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from typing import Any

import schism
from kazoo.client import KazooClient
from kazoo.exceptions import EXCEPTIONS, AuthFailedError, BadVersionError, NoAuthError, NodeExistsError, NoNodeError, SessionExpiredError
from kazoo.handlers.threading import SequentialThreadingHandler
from recipes import Recipes, catch_up, commit, definite, reply

QUORUM_READS = "--quorum-reads" in sys.argv
USES_TLS = "--tls" in sys.argv
VOTERS = os.environ.get("ZOOKEEPER_VOTERS", "").split()  # empty if all servers vote
WEIGHTS = json.loads(os.environ.get("ZOOKEEPER_WEIGHTS", "[]"))  # the groups of a hierarchical quorum
SHARES_PROBE_SESSION = bool(os.environ.get("ZOOKEEPER_SHARE_PROBE_SESSION"))
PROBE_KEYS = {str(2_100_000_000 + index) for index in range(16)}
PROBE_SESSION_LOCK = threading.Lock()
HAS_CHROOT = threading.Event()
EXCEPTIONS.setdefault(-124, AuthFailedError)  # the server requires SASL; kazoo 2.8 does not know this code


def credentials() -> dict[str, Any]:
    """kazoo's options for SASL, as with a JAAS file, and for the scheme `digest`."""
    user, options = os.environ.get("ZOOKEEPER_USER", ""), dict[str, Any]()
    if password := os.environ.get("ZOOKEEPER_PASSWORD"):
        options["sasl_options"] = {"mechanism": "DIGEST-MD5", "username": user, "password": password}
    if password := os.environ.get("ZOOKEEPER_DIGEST_PASSWORD"):
        options["auth_data"] = [("digest", f"{user}:{password}")]
    return options


def chroot() -> str:
    """The znode that holds all of a run's data in an attached cluster; otherwise empty."""
    prefix = schism.hello.get("params", {}).get("key_prefix", "").strip("/")
    return prefix and "/" + prefix


@functools.cache
def tls_context() -> ssl.SSLContext:
    """TLS_CA, TLS_CERT and TLS_KEY hold PEM texts."""
    tls = ssl.create_default_context(cadata=os.environ["TLS_CA"])
    # Python loads a key only from a file, and this one never reaches a disk.
    with open(os.memfd_create("identity"), "w") as identity:
        print(os.environ["TLS_KEY"], os.environ["TLS_CERT"], sep="\n", file=identity, flush=True)
        tls.load_cert_chain(f"/proc/self/fd/{identity.fileno()}")
    return tls


def open_socket(host: str, port: int, timeout: float) -> socket.socket:
    connection = socket.create_connection((host, port), timeout)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return tls_context().wrap_socket(connection, server_hostname=host) if USES_TLS else connection


def status_socket(address: str, timeout: float) -> socket.socket:
    """`status` runs on the server, where a plain port on loopback saves a handshake for each poll."""
    if port := os.environ.get("ZOOKEEPER_STATUS_PORT"):
        return socket.create_connection(("127.0.0.1", int(port)), timeout)
    host, port = address.split(":")
    return open_socket(host, int(port), timeout)


class TlsHandler(SequentialThreadingHandler):
    def create_connection(self, address: tuple[str, int], timeout: float, **_: Any) -> socket.socket:
        return open_socket(*address, timeout)

    def select(self, readers: list[Any], *args: Any) -> Any:
        """One record may hold several replies. The kernel does not know of those that are decrypted already."""
        pending = [it for it in readers if isinstance(it, ssl.SSLSocket) and it.pending()]
        return (pending, [], []) if pending else super().select(readers, *args)


class Session(KazooClient):
    """kazoo connects again by itself, but sends a request once: what was open then fails with ConnectionLoss."""

    def __init__(self, hosts, ttl=4, gate=nullcontext(), root=None, retry_s=0.5):
        self._plain_hosts, self.was_refused = hosts, False
        options = {"connection_retry": {"max_tries": -1, "max_delay": retry_s}, "handler": TlsHandler() if USES_TLS else None, **credentials()}
        super().__init__(hosts + (chroot() if root is None else root), ttl, **options)
        connect = self._connection._connect

        def note_ttl(*args):
            """kazoo does not expose the negotiated session timeout. Its read timeout is two thirds of it."""
            with nullcontext() if self._session_id else gate:
                timeouts = connect(*args)
            self.ttl_ms = round(timeouts[0] * 3 / 2)
            return timeouts

        self._connection._connect = note_ttl
        self._connected = self.start_async()

    def _session_callback(self, state: str) -> None:
        self.was_refused |= state == "AUTH_FAILED"
        super()._session_callback(state)

    def await_connection(self, op):
        if not op.wait(self._connected.wait):
            raise schism.Fail("unreachable")
        if self.chroot and not HAS_CHROOT.is_set():
            with definite(), plain_session(op, self._plain_hosts) as session:
                reply(op, session.ensure_path_async(self.chroot))
            HAS_CHROOT.set()

    def ask(self, op, f, *args):
        self.await_connection(op)
        try:
            return reply(op, getattr(self, f + "_async")("/" + op.key, *args))
        except BadVersionError:  # the value may still be the expected one
            raise schism.Fail("unavailable: a concurrent write changed the version")

    def discard(self):
        """Ends the session in the background. Without a connection it is left to expire."""
        threading.Thread(target=lambda: (self.stop(), self.close()), daemon=True).start()


@contextmanager
def plain_session(op: schism.Op, hosts: str) -> Iterator[Session]:
    """A session outside the chroot."""
    session = Session(hosts, root="")
    try:
        session.await_connection(op)
        yield session
    finally:
        session.discard()


@functools.cache
def probe_session(address: str) -> Session:
    """A session for each of a probe's threads could exhaust `maxClientCnxns`, or swamp a server with TLS handshakes."""
    return Session(address, retry_s=0.1)


class Candidate:
    """An entry in an election queue: an ephemeral sequential node, whose number gives its fencing token."""

    # kazoo abandons a handshake after a third of the TTL. If all candidates connect at once, a busy server completes none.
    _CONNECTING = threading.Semaphore(2)

    def __init__(self, hosts: str, op: schism.Op) -> None:
        self.session, self._election = Session(hosts, op.value["ttl_ms"] / 1000, self._CONNECTING), "/" + op.key
        self.path, self._fired, self._watched, self._deleted = "", threading.Event(), "", ""

    def enter(self, op: schism.Op) -> None:
        created = self.session.create_async(self._election + "/", ephemeral=True, sequence=True, makepath=True)
        self.path = reply(op, created)

    @staticmethod
    def _token(path: str) -> int:
        return int(path.rpartition("/")[2]) + 1

    def _notify(self, event: Any) -> None:
        """kazoo also calls a watch, with the type NONE, when it drops it with the connection."""
        if event.type == "DELETED":
            self._deleted = event.path
        self._fired.set()

    def campaign(self, op: schism.Op) -> int | None:
        """Returns the token if this entry is the first. Otherwise it sets a watch."""
        while True:
            self._fired.clear()
            names = self.session.ask(op, "get_children")
            queue = sorted(f"{self._election}/{name}" for name in names)
            if self.path not in queue:
                raise NoNodeError
            if self.path == queue[0]:
                self.confirm(op)
                return self._token(self.path)
            self._watched = queue[0 if op.value.get("watch") == "leader" else queue.index(self.path) - 1]
            try:
                reply(op, self.session.get_async(self._watched, self._notify))
                return None
            except NoNodeError:
                continue  # it left after the queue was read

    def confirm(self, op: schism.Op) -> None:
        """Asks a quorum whether the entry exists. A write to the entry itself would fire its watches."""
        transaction = self.session.transaction()
        transaction.check(self.path, 0)
        transaction.set_data(self._election, b"")
        commit(op, transaction)

    def wait(self, op: schism.Op) -> dict[str, int] | None:
        if not self._fired.wait(min(op.value["wait_ms"] / 1000, op.timeout / 2)):
            return None
        if self._deleted != self._watched:
            raise schism.Fail("unavailable: the watch was dropped")
        # Once this entry has expired, its successor watches the same one. That must not count as a second wake-up.
        try:
            self.confirm(op)
        except (NoNodeError, SessionExpiredError):
            raise schism.Fail("no-session")
        return {"token": self._token(self._watched)}


class Elections:
    """The functions of the workload `herd`. Each candidate has its own session."""

    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes
        self._candidates: dict[str, Candidate] = {}

    def _candidate(self, op: schism.Op, error: str) -> Candidate:
        if op.key not in self._candidates:
            raise schism.Fail(error)
        return self._candidates[op.key]

    def acquire(self, op: schism.Op) -> dict[str, int]:
        if op.key not in self._candidates:
            self._candidates[op.key] = Candidate(",".join(self._nodes.values()), op)
        candidate = self._candidates[op.key]
        candidate.session.await_connection(op)
        if not candidate.path:
            try:
                candidate.enter(op)
            except Exception:
                # An entry with an unknown name would block the queue for as long as its session lives.
                self._candidates.pop(op.key).session.discard()
                raise
        try:
            token = candidate.campaign(op)
        except (NoNodeError, SessionExpiredError):
            self._candidates.pop(op.key).session.discard()
            raise schism.Fail("no-session")
        if token is None:
            raise schism.Fail("held")
        return {"token": token, "ttl_ms": candidate.session.ttl_ms}

    def wait(self, op: schism.Op) -> dict[str, int] | None:
        return self._candidate(op, "no-session").wait(op)

    def renew(self, op: schism.Op) -> dict[str, int]:
        candidate = self._candidate(op, "not-held")
        try:
            candidate.confirm(op)
        except (NoNodeError, SessionExpiredError):
            raise schism.Fail("not-held")
        return {"ttl_ms": candidate.session.ttl_ms}

    def release(self, op: schism.Op) -> None:
        candidate = self._candidate(op, "not-held")
        try:
            reply(op, candidate.session.delete_async(candidate.path))
        except (NoNodeError, SessionExpiredError):
            raise schism.Fail("not-held")
        finally:
            self._candidates.pop(op.key).session.discard()


class Client(Recipes):
    """A lock is an ephemeral node. After an expiry kazoo silently opens a new session, so a second ephemeral node
    with a unique name, created and deleted together with the lock, proves that it is still ours."""

    def __init__(self, nodes):
        self._nodes, self._sessions, self._locks = nodes, {}, {}  # lock -> (session, path of the proof)
        self._elections, self._queues = Elections(nodes), schism.hello.get("workload") == "herd"

    def wait(self, op: schism.Op) -> dict[str, int] | None:
        return self._elections.wait(op)

    def acquire(self, op):
        if self._queues:
            return self._elections.acquire(op)
        if op.key in self._locks:
            self._locks.pop(op.key)[0].discard()
        session = Session(",".join(self._nodes.values()), op.value["ttl_ms"] / 1000)
        proof = f"/{op.key}-{uuid.uuid4()}"
        try:
            session.await_connection(op)
            both = session.transaction()
            both.create("/" + op.key, ephemeral=True)
            both.create(proof, ephemeral=True)
            commit(op, both)
            token = reply(op, session.get_async(proof))[1].czxid
        except Exception as error:
            session.discard()
            raise schism.Fail("held") if isinstance(error, NodeExistsError) else error
        self._locks[op.key] = session, proof
        return {"token": token, "ttl_ms": session.ttl_ms}

    def _lock(self, op):
        if op.key not in self._locks:
            raise schism.Fail("not-held")
        return self._locks[op.key]

    def renew(self, op):
        """kazoo renews the session. This confirms it by a write, which unlike sync needs a quorum."""
        if self._queues:
            return self._elections.renew(op)
        session, proof = self._lock(op)
        session.await_connection(op)
        try:
            reply(op, session.set_async(proof, b""))
        except (NoNodeError, SessionExpiredError):
            raise schism.Fail("not-held")
        return {"ttl_ms": session.ttl_ms}

    def release(self, op):
        if self._queues:
            return self._elections.release(op)
        session, proof = self._lock(op)
        try:
            both = session.transaction()
            both.delete(proof)
            both.delete("/" + op.key)
            commit(op, both)
        except (NoNodeError, SessionExpiredError):
            raise schism.Fail("not-held")
        finally:
            self._locks.pop(op.key)[0].discard()

    def _session(self, op: schism.Op) -> Session:
        if SHARES_PROBE_SESSION and str(op.key) in PROBE_KEYS:
            with PROBE_SESSION_LOCK:
                return probe_session(self._nodes[op.node])
        session = self._sessions[op.node] = self._sessions.get(op.node) or Session(self._nodes[op.node])
        return session

    def _at(self, op):
        session = self._session(op)
        session.ask(op, "ensure_path")
        return session

    def read(self, op, sync=True):
        """sync is not a quorum operation: at a deposed leader, the read after it may still be stale."""
        if schism.hello["workload"] == "counter":
            return self._read_counter(op)
        if schism.hello["workload"] == "bank":
            return self._read_balances(op)
        session = self._at(op)
        if sync and QUORUM_READS:
            catch_up(op, session)
        elif sync:
            session.ask(op, "sync")
        data, self._stat = session.ask(op, "get")
        return json.loads(data or "null")

    def read_serializable(self, op):
        return self.read(op, sync=False)

    def write(self, op):
        if schism.hello["workload"] == "watch":
            return self._log_change(op)
        self._at(op).ask(op, "set", json.dumps(op.value).encode())
        return op.value

    def cas(self, op):
        if self.read(op) != op.value[0]:
            raise schism.Fail("mismatch")
        self._sessions[op.node].ask(op, "set", json.dumps(op.value[1]).encode(), self._stat.version)
        return op.value

    def fill(self, op: schism.Op) -> None:
        """`replica_state` does not read the data of a znode with `@` in its name."""
        session = self._session(op)
        session.await_connection(op)
        with suppress(NodeExistsError):
            reply(op, session.create_async(f"/fill/{op.key}@", os.urandom(op.value), makepath=True))

    def delete_prefix(self, op: schism.Op) -> int:
        with plain_session(op, self._nodes[op.node]) as session:
            level, found = ["/" + op.value.strip("/")], []
            if level == ["/"]:
                raise schism.Fail("bad-request: the prefix is empty")
            reply(op, session.sync_async(level[0]))
            while level:
                listings, level = {path: session.get_children_async(path) for path in level}, []
                for path, listing in listings.items():
                    with suppress(NoNodeError):
                        level += [f"{path}/{name}" for name in reply(op, listing)]
                        found.append(path)
            for deletion in [session.delete_async(path) for path in reversed(found)]:
                with suppress(NoNodeError):
                    reply(op, deletion)
            return len(found)

    def check_access(self, op: schism.Op) -> None:
        """Lists the deepest znode above the prefix that exists."""
        self.status(op)
        session, path = Session(self._nodes[op.node], root=""), chroot() or "/"
        try:
            session.await_connection(op)
            while not reply(op, session.exists_async(path)):
                path = os.path.dirname(path)
            reply(op, session.get_children_async(path))
        except Exception as error:
            if not isinstance(error, (NoAuthError, AuthFailedError, EXCEPTIONS[-124])) and not session.was_refused:
                raise schism.Fail(f"unavailable: the server is up, but a read ended in {error!r}")
            remedy = "`zookeeper-user` and its password must name a user who may use the key prefix"
            raise schism.Fail(f"unauthorized: {remedy}")
        finally:
            session.discard()

    def status(self, op):
        with status_socket(self._nodes[op.node], op.timeout) as server:
            server.sendall(b"srvr")
            text = server.makefile().read()
        zxid = re.search("Zxid: 0x(.*)", text)
        if not zxid:  # a server without a quorum replies with one sentence
            raise schism.Fail(f"unavailable: {text.strip()}")
        if "Mode: read-only" in text:
            raise schism.Fail("unavailable: the server has no quorum, and serves only reads")
        leads = re.search("Mode: (leader|standalone)", text)
        status = {"leader": op.node if leads else None, "applied_term": int(zxid[1], 16) >> 32}
        return {**status, "voters": VOTERS, "weights": WEIGHTS} if VOTERS else status


schism.serve(Client, renews="background")
