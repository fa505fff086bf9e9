from contextlib import suppress

import psycopg2
import schism
from psycopg2 import errors

# Only a primary writes a log, whose files are named after the timeline. An error before there is a table.
LOG = "select case when not pg_is_in_recovery() then pg_walfile_name(pg_current_wal_lsn()) end, 'elements'::regclass"
CAUGHT_UP = "select from pg_stat_wal_receiver where status = 'streaming' and latest_end_lsn <= pg_last_wal_replay_lsn()"
NO_KEY = "default"


class Client:
    def __init__(self, nodes):
        self._nodes, self._open = nodes, {}

    def _ask(self, op, statement, *values):
        """libpq sends a statement once. No `statement_timeout`: it makes a server acknowledge what no standby has."""
        connection = self._open.get(op.node)
        if connection is None or connection.closed:
            try:
                connection = self._open[op.node] = psycopg2.connect("postgresql://postgres@" + self._nodes[op.node])
            except psycopg2.OperationalError as error:
                raise schism.Fail(f"unreachable: {error}")
            connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement, values)
        return cursor

    def _ask_keyed(self, op: schism.Op, statement: str, *values: object) -> psycopg2.extensions.cursor:
        """The client creates the table of the sets that have a key, because a user's patroni.yml creates only `elements`."""
        with suppress(errors.UndefinedTable):
            return self._ask(op, statement, *values)
        with suppress(errors.DuplicateTable, errors.DuplicateObject, errors.UniqueViolation):  # another client was first
            self._ask(op, "create table keyed_elements (k text, v bigint)")
        return self._ask(op, statement, *values)

    def add(self, op):
        try:
            if op.key == NO_KEY:
                self._ask(op, "insert into elements values (%s)", op.value)
            else:
                self._ask_keyed(op, "insert into keyed_elements values (%s, %s)", op.key, op.value)
        except errors.ReadOnlySqlTransaction:
            raise schism.Fail("not-leader")
        return op.value

    def final_read(self, op):
        if not self.status(op)["ready"]:
            raise schism.Fail("unavailable: it has not caught up")
        if op.key == NO_KEY:
            return [v for v, in self._ask(op, "select v from elements")]
        return [v for v, in self._ask_keyed(op, "select v from keyed_elements where k = %s", op.key)]

    def status(self, op):
        [[log, _]] = self._ask(op, LOG)
        if log:
            return {"leader": op.node, "term": int(log[:8], 16), "ready": True}
        return {"leader": None, "ready": self._ask(op, CAUGHT_UP).rowcount == 1}


schism.serve(Client)
