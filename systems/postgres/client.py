"""The workloads `append`, `wr` and `bank`, with one SQL statement for each step."""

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


def select(cursor: Any, key: str, default: Any = None) -> Any:
    cursor.execute("select value from items where key = %s", [key])
    return cursor.fetchone()[0] if cursor.rowcount else default


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._server = "postgresql://postgres@" + nodes["n1"]
        self._params = schism.hello.get("params", {})
        self._connection: Any = None

    @contextmanager
    def _transaction(self, op: schism.Op) -> Iterator[Any]:
        """Only an error during the commit leaves the outcome unknown. libpq neither resends nor reconnects."""
        committing = False
        try:
            if self._connection is None or self._connection.closed:
                limit = max(round(op.timeout), 2)
                self._connection = psycopg2.connect(self._server, connect_timeout=limit, tcp_user_timeout=limit * 1000)
                self._connection.isolation_level = LEVELS[self._params.get("txn_isolation", "serializable")]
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

    def read(self, op: schism.Op) -> dict[str, int]:
        with self._transaction(op) as cursor:
            return {name: select(cursor, name, self._params["opening_balance"]) for name in self._params["accounts"]}

    def status(self, op: schism.Op) -> dict[str, str]:
        with self._transaction(op) as cursor:
            cursor.execute("select 1")
        return {"leader": "n1"}  # the only server that is used


schism.serve(Client)
