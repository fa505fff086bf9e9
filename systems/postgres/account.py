"""Prints each row that a transaction has changed on this server: `account.py IP PORT USER`.

A trigger on every table writes the change to a table of ours, in the same transaction. The account therefore
loses exactly what the server loses, in a rollback, a crash or a failover.
"""

import json
import sys
import time
from contextlib import ExitStack, closing
from typing import Any

import psycopg2

POLL_S = 0.05
# No sequence is used, because it would change what `lastval()` returns to the application.
INSTALL = """
create schema schism_account;
set local search_path = schism_account;
create table effects (xid bigint, at timestamptz, client text, verb text, name text, key text[], old json, new json);
create table commits (xid bigint, at timestamptz);
create index on effects (xid);
create index on commits (xid);

create function record() returns trigger language plpgsql security definer as $$ begin
    insert into schism_account.effects values (txid_current(), clock_timestamp(), host(inet_client_addr()) || ':' || inet_client_port(),
        TG_OP, case TG_TABLE_SCHEMA when 'public' then '' else TG_TABLE_SCHEMA || '.' end || TG_TABLE_NAME, TG_ARGV, to_json(OLD), to_json(NEW));
    return null;
end $$;

-- It is deferred on our table, because a pending trigger on the application's would forbid ALTER TABLE.
create function record_commit() returns trigger language plpgsql security definer as $$ begin
    if current_setting('schism_account.committed', true) is distinct from NEW.xid::text then
        insert into schism_account.commits values (set_config('schism_account.committed', NEW.xid::text, true)::bigint, clock_timestamp());
    end if;
    return null;
end $$;
create constraint trigger record_commit after insert on effects initially deferred for each row execute function record_commit();

create function watch(tables oid[]) returns void language plpgsql set client_min_messages = warning as $$ declare it record; begin
    for it in select oid, (select string_agg(quote_literal(attname), ',' order by attnum) from pg_index join pg_attribute
            on attrelid = indrelid and attnum = any (indkey) where indrelid = pg_class.oid and indisprimary) as key
        from pg_class where oid = any (tables) and relkind = 'r' and relpersistence <> 't'
            and relnamespace::regnamespace::text not in ('pg_catalog', 'information_schema', 'schism', 'schism_account')
    loop
        execute format('drop trigger if exists schism_account on %s', it.oid::regclass);
        execute format('create trigger schism_account after insert or update or delete on %s for each row
            execute function schism_account.record(%s)', it.oid::regclass, it.key);
    end loop;
end $$;
create function watch_new() returns event_trigger language plpgsql security definer as $$
declare tables oid[] := array(select objid from pg_event_trigger_ddl_commands() where object_type = 'table'); begin
    if tables <> '{}' then
        perform schism_account.watch(tables);
        insert into schism_account.effects (xid, at) values (txid_current(), clock_timestamp());
    end if;
end $$;
select watch(array(select oid from pg_class));
create event trigger schism_account on ddl_command_end when tag in ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO', 'ALTER TABLE')
    execute function watch_new();
"""
# The transactions that the previous snapshot did not show: those that were running, and all later ones.
POLL = """
select txid_current_snapshot()::text, (
    select json_agg(json_build_object('id', concat(xid, ' ', extract(epoch from e.at), ' ', e.ctid), 'client', client,
        'time', extract(epoch from e.at), 'committed', extract(epoch from coalesce(c.at, e.at)), 'verb', verb, 'table', name,
        'key', array(select unnest(key)), 'old', old, 'new', new) order by c.at, e.at)
    from schism_account.effects e left join schism_account.commits c using (xid) where xid >= %s or xid = any (%s::bigint[]))
"""


def say(**line: Any) -> None:
    print(json.dumps(line), flush=True)


def connect(database: str) -> Any:
    ip, port, user = sys.argv[1:]
    options = "-c statement_timeout=0 -c default_transaction_isolation=read\\ committed"
    connection = psycopg2.connect(host=ip, port=port, user=user, dbname=database, options=options)
    connection.autocommit = True
    return connection


def ask(connection: Any, statement: str, *values: Any) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(statement, values or None)
        return cursor.fetchone() if cursor.description else None


class Database:
    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.next_xid = 0
        self.running: list[int] = []
        if ask(connection, "select to_regnamespace('schism_account')")[0] is None:
            ask(connection, INSTALL)

    def new_effects(self) -> list[dict[str, Any]]:
        snapshot, effects = ask(self.connection, POLL, self.next_xid, self.running)
        _, next_xid, running = snapshot.split(":")
        self.next_xid, self.running = int(next_xid), [int(xid) for xid in running.split(",") if xid]
        return effects or []


def follow() -> None:
    with ExitStack() as stack:
        first = stack.enter_context(closing(connect("postgres")))
        while ask(first, "select pg_is_in_recovery()")[0]:
            say(ready=True)
            time.sleep(10 * POLL_S)
        (names,) = ask(first, "select array(select datname::text from pg_database where not datistemplate and datallowconn)")
        databases = [Database(first if name == "postgres" else stack.enter_context(closing(connect(name)))) for name in names]
        effects = [effect for database in databases for effect in database.new_effects()]
        say(ready=True, kept=[effect["id"] for effect in effects])
        while True:
            for effect in effects:
                say(**effect if effect["table"] else {"schema": True})
            time.sleep(POLL_S)
            effects = [effect for database in databases for effect in database.new_effects()]


while True:
    try:
        follow()
    except psycopg2.Error as error:
        say(error=str(error))
        time.sleep(4 * POLL_S)
