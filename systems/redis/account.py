"""Prints each change that a client has made on this server: `account.py IP PORT`, with any login in the environment.

MONITOR names the writer, but also lists commands that changed nothing. Keyspace events are the reverse. On one
RESP3 connection both arrive in the server's order, each event before its command. Neither has the old value, so
this keeps a copy of the strings, hashes and sets.
"""

import json
import os
import re
import socket
import sys
import time
from collections.abc import Iterator
from typing import Any

COMMAND = re.compile(r"([\d.]+) \[(\d+) (\S+)\] (.*)")
WORD = re.compile(r'"((?:\\.|[^"\\])*)"')
ROLE_EVERY_S = 0.5
REMOVALS = {"lpop", "rpop", "lrem", "ltrim", "srem", "spop", "zrem", "zpopmin", "zpopmax", "zrembyscore", "zrembyrank", "xdel", "xtrim", "hdel"}
ZADD_OPTIONS = {"NX", "XX", "GT", "LT", "CH", "INCR"}

Fields = dict[str, str]


class Refused(Exception):
    """The server has answered with an error."""


class Connection:
    def __init__(self) -> None:
        self.socket = socket.create_connection((sys.argv[1], int(sys.argv[2])))
        self.input = self.socket.makefile("rb")
        password = os.environ.get("REDIS_PASSWORD")
        self.ask("HELLO", 3, *(["AUTH", os.environ.get("REDIS_USERNAME") or "default", password] if password else []))

    def ask(self, *words: object) -> Any:
        encoded = [str(word).encode("latin-1") for word in words]
        self.socket.sendall(b"*%d\r\n" % len(encoded) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in encoded))
        return self.read()

    def read(self) -> Any:
        line = self.input.readline().decode("latin-1")
        if not line:
            raise ConnectionError("the server has closed the connection")
        kind, text = line[0], line[1:-2]
        if kind == "-":
            raise Refused(text.split()[0])
        if kind in "$=":
            return self.input.read(int(text) + 2)[:-2].decode("latin-1")
        if kind == "%":
            return {self.read(): self.read() for _ in range(int(text))}
        return [self.read() for _ in range(int(text))] if kind in "*~>" else text


def say(**line: Any) -> None:
    print(json.dumps(line), flush=True)


def pairs(words: list[str]) -> Fields:
    return dict(zip(words[::2], words[1::2], strict=False))


def row_of_field(field: str) -> str:
    """A field with a digit is an id, as in a table of counters. The others are the columns of their key."""
    return field if re.search(r"\d", field) else ""


class Keyspace:
    """What one database holds, as rows: a string, a hash, or a member of a set."""

    def __init__(self) -> None:
        self.keys: dict[str, dict[str, Fields]] = {}
        self.expiring: set[str] = set()

    def load(self, server: Connection) -> None:
        for key in server.ask("KEYS", "*"):
            kind = server.ask("TYPE", key)
            if kind == "string":
                self.put(key, "", {"value": server.ask("GET", key)})
            elif kind == "hash":
                list(self.set_fields(key, server.ask("HGETALL", key)))
            elif kind == "zset":
                self.keys[key] = {member: {"score": score} for member, score in server.ask("ZRANGE", key, 0, -1, "WITHSCORES")}
            if int(server.ask("PTTL", key)) >= 0:
                self.expiring.add(key)

    def get(self, key: str, row: str, column: str) -> str:
        return self.keys.get(key, {}).get(row, {}).get(column, "")

    def put(self, key: str, row: str, fields: Fields) -> dict[str, Any]:
        rows = self.keys.setdefault(key, {})
        old = rows.get(row)
        rows[row] = (old or {}) | fields
        return {"row": f"{key} {row}".strip(), "old": old, "new": rows[row]}

    def set_fields(self, key: str, fields: Fields) -> Iterator[dict[str, Any]]:
        if columns := {field: value for field, value in fields.items() if not row_of_field(field)}:
            yield self.put(key, "", columns)
        for field in filter(row_of_field, fields):
            yield self.put(key, field, {"value": fields[field]})

    def forget(self, key: str) -> Fields | None:
        self.expiring.discard(key)
        return self.keys.pop(key, {}).get("")

    def apply(self, event: str, key: str, name: str, words: list[str]) -> Iterator[dict[str, Any]]:
        """The changes behind a keyspace event. `words` are those of the command `name` that follow the key."""
        if event == "set":
            if "KEEPTTL" not in map(str.upper, words):
                self.expiring.discard(key)
            yield self.put(key, "", {"value": words[1 if name in ("SETEX", "PSETEX") else 0]})
        elif event in ("incrby", "decrby", "incrbyfloat"):
            step = float(words[0] if words else 1) * (-1 if name.startswith("DECR") else 1)
            yield self.put(key, "", {"value": f"{float(self.get(key, '', 'value') or 0) + step:.17g}"})
        elif event == "hset":
            yield from self.set_fields(key, pairs(words))
        elif event in ("hincrby", "hincrbyfloat"):
            row = row_of_field(words[0])
            total = float(self.get(key, row, "value" if row else words[0]) or 0) + float(words[1])
            yield from self.set_fields(key, {words[0]: f"{total:.17g}"})
        elif event == "zincr":
            yield self.put(key, words[-1], {"score": f"{float(self.get(key, words[-1], 'score') or 0) + float(words[-2]):.17g}"})
        elif event == "zadd":
            while words[0].upper() in ZADD_OPTIONS:
                words = words[1:]
            for score, member in zip(words[::2], words[1::2], strict=False):
                yield self.put(key, member, {"score": score})
        elif event == "sadd":
            yield from (self.put(key, member, {"member": member}) for member in words)
        elif event in ("lpush", "rpush") and "PUSH" in name and "POP" not in name:
            yield from ({"new": {"value": item}} for item in words)
        elif event == "xadd":
            yield {"new": pairs(words[words.index("*") + 1 :] if "*" in words else words[1:])}
        elif event in REMOVALS:
            rows = self.keys.get(key, {})
            for member in words:
                rows.get("", {}).pop(member, None)
            removed = [{"row": f"{key} {member}", "old": rows.pop(member)} for member in dict.fromkeys(words) if member and member in rows]
            yield from removed or [{"old": {}}]
        elif event in ("del", "rename_from"):
            yield from ({"row": f"{key} {row}", "old": old} for row, old in self.keys.get(key, {}).items() if row)
            yield {"row": key, "expires": key in self.expiring, "old": self.forget(key) or {}}
        else:
            same = self.keys.get(key, {}).get("", {})
            yield {"row": key, "old": same, "new": same}


class Account:
    def __init__(self) -> None:
        self.run_id: str | None = None
        self.count = 0
        # The database, key and value of each item that was added to a list or a stream, by the id of its effect.
        self.items: dict[str, tuple[str, str, Fields]] = {}

    def kept_items(self, server: Connection) -> list[str]:
        stored: dict[tuple[str, str], list[Fields]] = {}
        for database, key in {item[:2] for item in self.items.values()}:
            server.ask("SELECT", database)
            kind = server.ask("TYPE", key)
            items = [{"value": item} for item in server.ask("LRANGE", key, 0, -1)] if kind == "list" else []
            stored[database, key] = [pairs(fields) for _, fields in server.ask("XRANGE", key, "-", "+")] if kind == "stream" else items
        return [name for name, (database, key, item) in self.items.items() if item in stored[database, key]]

    def follow(self) -> None:
        server = Connection()
        while server.ask("ROLE")[0] != "master":
            # A promoted replica may lack any earlier write.
            self.run_id = self.run_id if server.ask("ROLE")[1] == "127.0.0.1" else "replica"
            say(ready=True)
            time.sleep(0.05)
        flags = server.ask("CONFIG", "GET", "notify-keyspace-events")["notify-keyspace-events"]
        server.ask("CONFIG", "SET", "notify-keyspace-events", flags + "EA")
        stream = Connection()
        stream.ask("PSUBSCRIBE", "__keyevent@*")
        stream.ask("MONITOR")
        run_id = server.ask("INFO", "server").split("run_id:")[1].split()[0]
        if self.run_id not in (None, run_id):
            say(kept=self.kept_items(server))
        self.run_id = run_id
        databases: dict[str, Keyspace] = {}
        for number in re.findall(r"db(\d+):", server.ask("INFO", "keyspace")):
            server.ask("SELECT", number)
            databases.setdefault(number, Keyspace()).load(server)
        say(ready=True)
        self.print_changes(server, stream, databases)

    def print_changes(self, server: Connection, stream: Connection, databases: dict[str, Keyspace]) -> None:
        events: list[tuple[str, str]] = []
        client, role_asked = "", time.monotonic()
        while True:
            message = stream.read()
            if isinstance(message, list):
                number, event = message[2].removeprefix("__keyevent@").split("__:")
                if event in ("expired", "evicted"):
                    databases.setdefault(number, Keyspace()).forget(message[3])
                else:
                    events.append((event, message[3]))
            elif line := COMMAND.match(message):
                # A script's own line precedes those of its commands.
                client = client if line[3] == "lua" else line[3]
                words = [word.encode().decode("unicode_escape") for word in WORD.findall(line[4])]
                if events:
                    origin = {"client": client, "time": float(line[1])}
                    self.print_command(databases.setdefault(line[2], Keyspace()), line[2], words, events, origin)
                events = [(event, key) for event, key in events if key not in words and words[0].upper() == "MULTI"]
            if time.monotonic() > role_asked + ROLE_EVERY_S:
                role_asked = time.monotonic()
                if (role := server.ask("ROLE"))[0] != "master" and role[1] != "127.0.0.1":
                    return

    def print_command(self, keyspace: Keyspace, database: str, words: list[str], events: list[tuple[str, str]], origin: dict[str, Any]) -> None:
        name = words[0].upper()
        for event, key in events:
            # The end of a list is no change of its own, and neither is the lifetime that SET gives.
            is_implied = event in ("del", "expire") and any(other not in ("del", "expire") for other, same in events if same == key)
            if key not in words[1:] or is_implied:
                continue
            for change in keyspace.apply(event, key, name, words[words.index(key, 1) + 1 :]):
                if ("expire", key) in events:
                    keyspace.expiring.add(key)
                self.count += 1
                effect_id = f"{self.run_id} {self.count}"
                if "row" not in change and "new" in change:
                    self.items[effect_id] = (database, key, change["new"])
                say(**{"id": effect_id, "verb": name, "path": key, "expires": key in keyspace.expiring} | origin | change)


account = Account()
while True:
    try:
        account.follow()
    except (OSError, Refused) as error:
        say(error=repr(error))
        time.sleep(0.02)
