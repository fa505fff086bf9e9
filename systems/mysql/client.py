"""Registers and a set in one table. Each operation is a single statement."""

import json
from typing import Any

import pymysql
import schism
from pymysql.constants import CLIENT

TABLE = "create table if not exists items (name varchar(200) primary key, value text not null)"
WRITE = "insert into items values (%s, %s) on duplicate key update value = values(value)"


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._host, port = nodes["n1"].split(":")
        self._port = int(port)
        self._connection: Any = None

    def _connect(self, timeout: float) -> Any:
        try:
            connection = pymysql.connect(
                host=self._host,
                port=self._port,
                user="schism",
                database="schism",
                autocommit=True,
                # Without this, a swap to the same value would count as a mismatch.
                client_flag=CLIENT.FOUND_ROWS,
                connect_timeout=timeout,
                read_timeout=timeout,
                write_timeout=timeout,
            )
            connection.cursor().execute(TABLE)
        except pymysql.Error as error:
            raise schism.Fail(f"unavailable: {error}") from error
        return connection

    def _execute(self, op: schism.Op, statement: str, *values: str) -> Any:
        """PyMySQL neither resends nor reconnects, so an error of the statement leaves its outcome unknown."""
        connection = self._connection or self._connect(max(op.timeout, 1))
        self._connection = None
        cursor = connection.cursor()
        cursor.execute(statement, values or None)
        self._connection = connection
        return cursor

    def read(self, op: schism.Op) -> Any:
        row = self._execute(op, "select value from items where name = %s", f"register/{op.key}").fetchone()
        return json.loads(row[0]) if row else None

    def write(self, op: schism.Op) -> Any:
        self._execute(op, WRITE, f"register/{op.key}", json.dumps(op.value))
        return op.value

    def cas(self, op: schism.Op) -> Any:
        old, new = map(json.dumps, op.value)
        if not self._execute(op, "update items set value = %s where name = %s and value = %s", new, f"register/{op.key}", old).rowcount:
            raise schism.Fail("mismatch")
        return op.value

    def add(self, op: schism.Op) -> Any:
        self._execute(op, WRITE, f"set/{op.value}", json.dumps(op.value))
        return op.value

    def final_read(self, op: schism.Op) -> list[int]:
        return [json.loads(value) for (value,) in self._execute(op, "select value from items where name like 'set/%'")]

    def status(self, op: schism.Op) -> dict[str, str]:
        self._execute(op, "select 1")
        return {"leader": "n1"}  # the only server that is used


schism.serve(Client)
