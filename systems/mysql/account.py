"""Prints each row that a transaction has changed on this server: `account.py IP PORT`.

Triggers on every table write the change to a table of ours, in the same transaction. MySQL has no trigger on
DDL, so they are written again whenever the server has run any.
"""

import hashlib
import json
import sys
import time
from typing import Any

import pymysql

POLL_S = 0.05
TABLE = "create table if not exists schism.effects (id serial, thread bigint, effect longtext) engine InnoDB character set utf8mb4"
COLUMNS = """
select table_schema, table_name, column_name, column_key = 'PRI', data_type rlike 'binary|blob|bit|geom|point|polygon|linestring'
from information_schema.columns join information_schema.tables using (table_schema, table_name)
where table_type = 'BASE TABLE' and table_schema not in ('schism', 'mysql', 'sys', 'information_schema', 'performance_schema')
order by ordinal_position
"""
TRIGGERS = "select trigger_schema, trigger_name from information_schema.triggers where trigger_name like 'schism\\_account\\_%'"
DDL_COUNT = "show global status where variable_name in ('Com_create_table', 'Com_alter_table', 'Com_rename_table')"
# A statement is counted when it begins, so its table may appear later.
DDL_WATCHED_S = 2
# Between a migration and the next poll, a trigger may name a column that is gone. That must not fail the statement.
TRIGGER = """
create trigger {schema}.{name} after {verb} on {schema}.{table} for each row begin
    declare continue handler for 1054 begin end;
    insert into schism.effects (thread, effect) values (connection_id(), json_object('client', substring_index(user(), '@', -1),
        'time', unix_timestamp(sysdate(6)), 'in_transaction', @@in_transaction > 0, 'verb', '{verb}', 'table', {label}, 'key', json_array({key}),
        'old', {old}, 'new', {new}));
end
"""
LOCK_WAIT_TIMEOUT = 1205

Column = tuple[str, bool, bool]


def say(**line: Any) -> None:
    print(json.dumps(line), flush=True)


def quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


class Account:
    def __init__(self) -> None:
        self.last_id = 0
        # The ids below it whose transactions have not committed yet, if they ever do.
        self.gaps: set[int] = set()
        self.ports: dict[int, str] = {}

    def ask(self, statement: str) -> Any:
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()

    def triggers_of(self, schema: str, table: str, columns: list[Column]) -> dict[tuple[str, str], str]:
        def row(side: str) -> str:
            values = (f"{self.connection.escape(name)}, {'hex' if is_binary else ''}({side}.{quoted(name)})" for name, _, is_binary in columns)
            return f"json_object({', '.join(values)})"

        triggers = {}
        for verb, old, new in (("INSERT", "null", row("new")), ("UPDATE", row("old"), row("new")), ("DELETE", row("old"), "null")):
            name = "schism_account_" + hashlib.sha256(repr((verb, table, columns)).encode()).hexdigest()[:16]
            key = ", ".join(self.connection.escape(column) for column, is_key, _ in columns if is_key)
            label = self.connection.escape(table)
            triggers[schema, name] = TRIGGER.format(schema=quoted(schema), name=name, verb=verb, table=quoted(table), label=label, key=key, old=old, new=new)
        return triggers

    def install_triggers(self) -> bool:
        """Returns whether all are in place. It does not wait for a table in use, because the application would queue behind it."""
        tables: dict[tuple[str, str], list[Column]] = {}
        for schema, table, name, is_key, is_binary in self.ask(COLUMNS):
            tables.setdefault((schema, table), []).append((name, is_key, is_binary))
        wanted = {name: text for place, columns in tables.items() for name, text in self.triggers_of(*place, columns).items()}
        present = set(self.ask(TRIGGERS))
        statements = [f"drop trigger {quoted(schema)}.{name}" for schema, name in present - wanted.keys()]
        statements += [wanted[name] for name in wanted.keys() - present]
        try:
            for statement in statements:
                self.ask(statement)
        except pymysql.OperationalError as error:
            if error.args[0] != LOCK_WAIT_TIMEOUT:
                raise
            return False
        if statements:
            say(schema=True)
        return True

    def print_new_effects(self) -> None:
        # Within a trigger, the list has the host of the trigger's definer, so only the port is the client's.
        self.ports |= dict(self.ask("select id, substring_index(host, ':', -1) from information_schema.processlist where host like '%:%'"))
        gaps = ", ".join(map(str, [0, *self.gaps]))
        for number, thread, text in self.ask(f"select * from schism.effects where id > {self.last_id} or id in ({gaps}) order by id"):
            self.gaps = (self.gaps | set(range(self.last_id + 1, number))) - {number}
            self.last_id = max(self.last_id, number)
            effect = json.loads(text)
            client = f"{effect['client']}:{self.ports.get(thread, 0)}"
            say(**effect | {"client": client, "in_transaction": bool(effect["in_transaction"])})

    def follow(self) -> None:
        self.connection = pymysql.connect(host=sys.argv[1], port=int(sys.argv[2]), user="schism", autocommit=True, charset="utf8mb4")
        self.ports.clear()
        self.ask(TABLE)
        self.ask("set lock_wait_timeout = 0")
        count, watched_until, is_installed = None, 0.0, False
        while True:
            if count != (count := self.ask(DDL_COUNT)):
                watched_until = time.monotonic() + DDL_WATCHED_S
            if not is_installed or time.monotonic() < watched_until:
                is_installed = self.install_triggers()
                say(ready=True)
            self.print_new_effects()
            time.sleep(POLL_S)


account = Account()
while True:
    try:
        account.follow()
    except pymysql.Error as error:
        say(error=repr(error))
        time.sleep(4 * POLL_S)
