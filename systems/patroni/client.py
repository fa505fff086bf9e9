import os
import threading
import typing
from concurrent import futures
from contextlib import suppress

import psycopg2
import schism
from psycopg2 import errors

# Only a primary writes a log, whose files are named after the timeline. An error before there is a table.
LOG = "select case when not pg_is_in_recovery() then pg_walfile_name(pg_current_wal_lsn()) end, 'elements'::regclass"
# A former primary that has diverged streams for a moment at each attempt, but has replayed more than it is sent.
CAUGHT_UP = "select 1 from pg_stat_wal_receiver where status = 'streaming' and latest_end_lsn = pg_last_wal_replay_lsn()"
NOT_SERVING = ("the database system is ", "Connection refused")
NO_KEY = "default"
SYNCHRONOUS = "select host(client_addr) from pg_stat_replication where sync_state in ('sync', 'quorum')"
USER = os.environ.get("CLIENT_USER", "postgres")
NEEDS_SYNCHRONOUS_STANDBY = os.environ.get("NEEDS_SYNCHRONOUS_STANDBY") == "true"
CONNECTIONS_MAX = 4
# These end a connection to a host that is gone, but not to a server that is only slow.
TCP_OPTIONS = {"tcp_user_timeout": 5000, "keepalives_idle": 1, "keepalives_interval": 1}
# Whether every second writer behaves as libpq does with its defaults.
KEEPS_CONNECTIONS = os.environ.get("KEEP_CONNECTIONS") == "yes"
# A probe must reach the server that it names, so it keeps no connection.
FIRST_PROBE_KEY = 2_100_000_000


class Pool:
    """This process's connections to one server. A commit that waits for a standby occupies its backend even if the
    client hangs up, so a new connection after each timeout would exhaust `max_connections`."""

    def __init__(self, address: str) -> None:
        self._url = f"postgresql://{USER}@{address}/postgres"
        self._slots = threading.Semaphore(CONNECTIONS_MAX)
        self._idle: list[psycopg2.extensions.connection] = []

    def _take(self) -> psycopg2.extensions.connection:
        with suppress(IndexError):
            return self._idle.pop()
        try:
            connection = psycopg2.connect(self._url, **TCP_OPTIONS)
        except psycopg2.OperationalError as error:
            raise schism.Fail(f"unreachable: {error}")
        connection.autocommit = True
        return connection

    def ask(self, op: schism.Op, statement: str, values: tuple[object, ...]) -> list[tuple]:
        if not op.wait(lambda seconds: self._slots.acquire(timeout=seconds)):
            raise schism.Fail("client-blocked: the server has not answered earlier requests")
        connection = None
        try:
            connection = self._take()
            cursor = connection.cursor()
            cursor.execute(statement, values)
            return [] if cursor.description is None else cursor.fetchall()
        finally:
            if connection is None or connection.closed:
                self._idle.clear()  # they are probably broken too
            else:
                self._idle.append(connection)
            self._slots.release()


class KeptConnection:
    """A connection as libpq has it with a list of hosts and its defaults. It has no timeouts, and looks for the primary again
    only after an error. It therefore waits for a primary that is frozen or lost."""

    def __init__(self, nodes: dict[str, str], first: str) -> None:
        addresses = [nodes[name] for name in sorted(nodes, key=lambda name: name != first)]
        self._url = f"postgresql://{USER}@{','.join(addresses)}/postgres?target_session_attrs=read-write"
        self._names = {address.split(":")[0]: name for name, address in nodes.items()}
        self._thread = futures.ThreadPoolExecutor(1)
        self._last_call: futures.Future = self._thread.submit(lambda: None)
        self._connection: typing.Optional[psycopg2.extensions.connection] = None

    def _has_returned(self, op: schism.Op) -> bool:
        return op.wait(lambda seconds: futures.wait([self._last_call], seconds).done)

    def _connect(self) -> None:
        try:
            self._connection = psycopg2.connect(self._url)
        except psycopg2.OperationalError as error:
            raise schism.Fail(f"unreachable: {error}") from None
        self._connection.autocommit = True

    def _execute(self, statement: str, values: tuple[object, ...]) -> None:
        try:
            self._connection.cursor().execute(statement, values)
        except psycopg2.Error:
            self._connection.close()
            raise

    def ask(self, op: schism.Op, statement: str, values: tuple[object, ...]) -> list[tuple]:
        op.served_by()
        if not self._has_returned(op):
            raise schism.Fail("client-blocked: the connection still waits for an earlier reply")
        if self._connection is None or self._connection.closed:
            self._last_call = self._thread.submit(self._connect)
            if not self._has_returned(op):
                raise schism.Fail("client-blocked: the connection still waits for a server")
            self._last_call.result()
        op.served_by(self._names[self._connection.info.host])
        self._last_call = self._thread.submit(self._execute, statement, values)
        if not self._has_returned(op):
            raise TimeoutError("no reply")
        self._last_call.result()
        return []


pools: dict[str, Pool] = {}


class Client:
    def __init__(self, nodes):
        self._nodes = nodes
        self._has_written = False
        self._kept: typing.Optional[KeptConnection] = None
        for name, address in nodes.items():
            pools.setdefault(name, Pool(address))

    def _ask(self, op, statement, *values):
        """libpq sends a statement once. No `statement_timeout`: it makes a server acknowledge what no standby has."""
        connection = self._kept if self._kept and op.f == "add" else pools[op.node]
        return connection.ask(op, statement, values)

    def _ask_keyed(self, op: schism.Op, statement: str, *values: object) -> list[tuple]:
        """The client creates the table of the sets that have a key, because a user's patroni.yml creates only `elements`."""
        with suppress(errors.UndefinedTable):
            return self._ask(op, statement, *values)
        with suppress(errors.DuplicateTable, errors.DuplicateObject, errors.UniqueViolation):  # another client was first
            self._ask(op, "create table keyed_elements (k text, v bigint)")
        return self._ask(op, statement, *values)

    def add(self, op):
        if not self._has_written:
            self._has_written = True
            is_probe = op.key.isdigit() and int(op.key) >= FIRST_PROBE_KEY
            if KEEPS_CONNECTIONS and not is_probe and op.process // len(self._nodes) % 2 == 1:
                self._kept = KeptConnection(self._nodes, op.node)
        try:
            if op.key == NO_KEY:
                self._ask(op, "insert into elements values (%s)", op.value)
            else:
                self._ask_keyed(op, "insert into keyed_elements values (%s, %s)", op.key, op.value)
        except errors.ReadOnlySqlTransaction:
            raise schism.Fail("not-leader")
        return op.value

    def fill(self, op: schism.Op) -> None:
        try:
            self._ask(op, "create table if not exists filling (k text primary key, v bytea)")
            self._ask(op, "insert into filling values (%s, %s) on conflict do nothing", op.key, os.urandom(op.value))
            if op.value == 0:
                # A base backup waits for a spread checkpoint, which would take minutes with this much new data.
                self._ask(op, "checkpoint" if USER == "postgres" else "select checkpoint_now()")
        except errors.ReadOnlySqlTransaction:
            raise schism.Fail("not-leader") from None

    def final_read(self, op):
        if not self.status(op)["ready"]:
            raise schism.Fail("unavailable: it has not caught up")
        if op.key == NO_KEY:
            return [v for v, in self._ask(op, "select v from elements")]
        return [v for v, in self._ask_keyed(op, "select v from keyed_elements where k = %s", op.key)]

    def status(self, op):
        try:
            [[log, _]] = self._ask(op, LOG)
        except schism.Fail as error:
            # Patroni restarts a former primary to rewind it. A check of readiness keeps the reason.
            if op.f != "status" or op.value or not any(it in str(error) for it in NOT_SERVING):
                raise
            return {"leader": None, "ready": False}
        if log:
            addresses = [address for address, in self._ask(op, SYNCHRONOUS)]
            synchronous = [name for name, address in self._nodes.items() if address.split(":")[0] in addresses]
            lacks_standby = NEEDS_SYNCHRONOUS_STANDBY and op.value is True and not addresses
            return {"leader": op.node, "term": int(log[:8], 16), "ready": not lacks_standby, "synchronous": synchronous}
        return {"leader": None, "ready": bool(self._ask(op, CAUGHT_UP))}


schism.serve(Client)
