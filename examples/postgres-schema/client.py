"""Inserts and reads rows, and changes the schema of their table."""

import sys
from contextlib import closing
from typing import Any

import psycopg2
import schism

LOCK = "lock table items;" if sys.argv[1] == "locked" else ""
REWRITE = f"""
select pg_advisory_xact_lock(1); {LOCK}
create table copy as select id from items; select pg_sleep(0.02);
drop table items; alter table copy rename to items
"""


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._host, self._port = nodes["n1"].split(":")

    def _run(self, statement: str) -> list[Any]:
        try:
            connection = psycopg2.connect(host=self._host, port=self._port, user="postgres", connect_timeout=2)
        except psycopg2.OperationalError as error:
            raise schism.Fail("unreachable") from error
        with closing(connection), connection, connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def add(self, op: schism.Op) -> None:
        self._run(f"insert into items (id) values ({op.value:d})")

    def read(self, op: schism.Op) -> list[int]:
        return [row[0] for row in self._run("select id from items")]

    def add_column(self, op: schism.Op) -> None:
        self._run(f"alter table items add column c{op.value:d} integer default 0")

    def drop_column(self, op: schism.Op) -> None:
        self._run(f"alter table items drop column if exists c{op.value:d}")

    def rewrite_table(self, op: schism.Op) -> None:
        self._run(REWRITE)

    def status(self, op: schism.Op) -> dict[str, str]:
        self._run("select 1")
        return {"leader": "n1"}


schism.serve(Client)
