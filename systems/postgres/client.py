"""Transactions, with one SQL statement for each step. The other workloads' operations are single statements."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import psycopg2
import schism
from psycopg2.errors import StatementCompletionUnknown
from psycopg2.extensions import TransactionRollbackError

LEVELS = {"serializable": "serializable", "snapshot-isolation": "repeatable read", "read-committed": "read committed"}
UPSERT = "insert into items values (%s, %s) on conflict (key) do update set value = "
WRITE = UPSERT + "excluded.value"
APPEND = UPSERT + "items.value || excluded.value"
INCREMENT = UPSERT + "to_jsonb(items.value::bigint + excluded.value::bigint) returning value"


def select(cursor: Any, key: str, default: Any = None) -> Any:
    cursor.execute("select value from items where key = %s", [key])
    return cursor.fetchone()[0] if cursor.rowcount else default


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes
        self._server = ""
        self._params = schism.hello.get("params", {})
        self._connection: Any = None

    @contextmanager
    def _transaction(self, op: schism.Op) -> Iterator[Any]:
        """Only an error during the commit leaves the outcome unknown. libpq neither resends nor reconnects."""
        committing = False
        # `status` stays on its node, so that its packets do not count as the system's.
        server = "postgresql://postgres@" + self._nodes[op.node if op.f == "status" and op.node else "n1"]
        try:
            if self._connection is None or self._connection.closed or server != self._server:
                self._server = server
                limit = max(round(op.timeout), 2)
                self._connection = psycopg2.connect(self._server, connect_timeout=limit, tcp_user_timeout=limit * 1000)
                self._connection.isolation_level = LEVELS[self._params.get("txn_isolation", "read-committed")]
            with self._connection, self._connection.cursor() as cursor:
                yield cursor
                committing = True
        except psycopg2.Error as error:
            if isinstance(error, TransactionRollbackError) and not isinstance(error, StatementCompletionUnknown):
                raise schism.Fail(f"mismatch: {error.diag.message_primary}") from error
            if self._connection is not None:
                self._connection.close()
            if committing:
                raise
            raise schism.Fail(f"unavailable: {error}") from error

    def txn(self, op: schism.Op) -> list[Any]:
        result = []
        with self._transaction(op) as cursor:
            for step, key, value in op.value:
                if step == "r":
                    value = select(cursor, str(key))
                elif step == "append":
                    cursor.execute(APPEND, [str(key), json.dumps([value])])
                else:
                    cursor.execute(WRITE, [str(key), json.dumps(value)])
                result.append([step, key, value])
        return result

    def transfer(self, op: schism.Op) -> Any:
        changes = {op.value["from"]: -op.value["amount"], op.value["to"]: op.value["amount"]}
        with self._transaction(op) as cursor:
            for account, change in sorted(changes.items()):
                balance = select(cursor, account, self._params["opening_balance"]) + change
                if balance < 0:
                    raise schism.Fail("mismatch: insufficient funds")
                cursor.execute(WRITE, [account, json.dumps(balance)])
        return op.value

    def read(self, op: schism.Op) -> Any:
        with self._transaction(op) as cursor:
            if (workload := schism.hello["workload"]) != "bank":
                return select(cursor, f"{workload}/{op.key}", 0 if workload == "counter" else None)
            return {name: select(cursor, name, self._params["opening_balance"]) for name in self._params["accounts"]}

    def write(self, op: schism.Op) -> Any:
        with self._transaction(op) as cursor:
            cursor.execute(WRITE, [f"register/{op.key}", json.dumps(op.value)])
        return op.value

    def cas(self, op: schism.Op) -> Any:
        old, new = map(json.dumps, op.value)
        with self._transaction(op) as cursor:
            cursor.execute("update items set value = %s where key = %s and value = %s", [new, f"register/{op.key}", old])
            if not cursor.rowcount:
                raise schism.Fail("mismatch")
        return op.value

    def add(self, op: schism.Op) -> Any:
        with self._transaction(op) as cursor:
            if schism.hello["workload"] == "counter":
                cursor.execute(INCREMENT, [f"counter/{op.key}", json.dumps(op.value)])
            else:
                cursor.execute(WRITE, [f"set/{op.value}", json.dumps(op.value)])
        return op.value

    def final_read(self, op: schism.Op) -> list[int]:
        with self._transaction(op) as cursor:
            cursor.execute("select value from items where key like 'set/%'")
            return [value for (value,) in cursor]

    def generate(self, op: schism.Op) -> int:
        with self._transaction(op) as cursor:
            cursor.execute(INCREMENT, ["ids", "1"])
            return int(cursor.fetchone()[0])

    def status(self, op: schism.Op) -> dict[str, str]:
        with self._transaction(op) as cursor:
            cursor.execute("select 1")
        return {"leader": "n1"}  # the only server that is used


schism.serve(Client)
