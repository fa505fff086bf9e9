"""The workloads `set`, `counter`, `ids`, `watch`, `append`, `wr` and `bank`. Each keeps its keys under its name."""

import json
from typing import Any

import schism
from streams import NEXT_ID, Streams, offset

CHANGES, OLDEST = "watch:changes", "watch:oldest"
POLL_S = 0.1
TRANSFER = """
local source = (redis.call('get', KEYS[1]) or ARGV[1]) - ARGV[2]
if source < 0 then return 0 end
redis.call('set', KEYS[1], source)
redis.call('set', KEYS[2], (redis.call('get', KEYS[2]) or ARGV[1]) + ARGV[2])
return 1"""
COMPACT = """
if tonumber(redis.call('get', KEYS[2]) or 0) < tonumber(ARGV[1]) then
    redis.call('set', KEYS[2], ARGV[1])
    redis.call('xtrim', KEYS[1], 'minid', '0-' .. ARGV[1])
end"""


def key_of(name: object) -> str:
    return f"{schism.hello['workload']}:{name}"


class Recipes(Streams):
    _next_revision: int | None = None

    def add(self, op: schism.Op) -> Any:
        command = "INCRBY" if schism.hello["workload"] == "counter" else "SADD"
        self._open(op).execute_command(command, key_of(op.key), op.value)
        return op.value

    def _read_counter(self, op: schism.Op) -> int:
        return int(self._open(op).get(key_of(op.key)) or 0)

    def final_read(self, op: schism.Op) -> list[int]:
        return [int(element) for element in self._open(op).smembers(key_of(op.key))]

    def generate(self, op: schism.Op) -> int:
        return int(self._open(op).incr(key_of(op.key)))

    def txn(self, op: schism.Op) -> list[Any]:
        has_lists = schism.hello["workload"] == "append"
        transaction = self._open(op).pipeline(transaction=True)
        for step, key, value in op.value:
            if step != "r":
                transaction.execute_command("RPUSH" if has_lists else "SET", key_of(key), value)
            elif has_lists:
                transaction.lrange(key_of(key), 0, -1)
            else:
                transaction.get(key_of(key))
        result = []
        for (step, key, value), reply in zip(op.value, transaction.execute(), strict=True):
            if step == "r" and reply:
                value = [int(element) for element in reply] if has_lists else int(reply)
            result.append([step, key, value])
        return result

    def transfer(self, op: schism.Op) -> Any:
        accounts = key_of(op.value["from"]), key_of(op.value["to"])
        if not self._open(op).eval(TRANSFER, 2, *accounts, schism.hello["params"]["opening_balance"], op.value["amount"]):
            raise schism.Fail("mismatch: insufficient funds")
        return op.value

    def _read_balances(self, op: schism.Op) -> dict[str, int]:
        accounts, opening = schism.hello["params"]["accounts"], schism.hello["params"]["opening_balance"]
        balances = self._open(op).mget(map(key_of, accounts))
        return {account: int(balance or opening) for account, balance in zip(accounts, balances, strict=True)}

    def _log_change(self, op: schism.Op) -> dict[str, int]:
        return {"revision": offset(self._open(op).xadd(CHANGES, {"v": json.dumps([op.key, op.value])}, NEXT_ID))}

    def compact(self, op: schism.Op) -> None:
        self._open(op).eval(COMPACT, 2, CHANGES, OLDEST, op.value)

    def watch(self, op: schism.Op) -> None:
        """The server keeps no state for a reader of a stream."""
        self._next_revision = max(op.value["from"], 1)

    def poll(self, op: schism.Op) -> list[Any]:
        if schism.hello["workload"] != "watch":
            return super().poll(op)
        if (start := self._next_revision) is None:
            raise schism.Fail("no-watch")
        with self._consumer(op) as server:
            wait_ms = max(int(min(POLL_S, op.timeout / 2) * 1000), 1)
            streams = server.xread({CHANGES: f"0-{start - 1}"}, count=500, block=wait_ms)
            # XREAD skips trimmed entries silently. Only a recorded compaction may explain a gap.
            if streams and offset(streams[0][1][0][0]) > start and (oldest := int(server.get(OLDEST) or 0)) > start:
                self._next_revision = None
                return [{"oldest": oldest}]
        if not streams:
            raise schism.Fail("empty")
        messages = []
        for entry_id, fields in streams[0][1]:
            revision, (key, value) = offset(entry_id), json.loads(fields[b"v"])
            event = {"revision": revision, "key": key, "type": "delete" if value is None else "put", "value": value}
            messages.append({"events": [event]})
            self._next_revision = revision + 1
        return messages
