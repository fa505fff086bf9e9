"""The workload `watch`: a stream of changes that an ordered consumer follows, as in the key-value API's watches."""

import json
import re
import time
from typing import Any

import schism
from jetstream import Connection, Streams, checked

HEARTBEAT_S = 0.5
SILENCE_S = 4 * HEARTBEAT_S
POLL_S = 0.1


class Watch:
    """Delivery to an ordered consumer is not acknowledged. Its client must detect lost messages by their delivery
    numbers, and a lost consumer by missing heartbeats. Both end the watch, which the workload then resumes."""

    def __init__(self, address: str, op: schism.Op) -> None:
        self._from, self._delivered = max(op.value["from"], 1), 0
        self.connection = Connection(address, op)
        config = {
            "deliver_subject": self.connection.inbox,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": self._from,
            "ack_policy": "none",
            "max_deliver": 1,
            "idle_heartbeat": int(HEARTBEAT_S * 1e9),
            "num_replicas": 1,
            "mem_storage": True,
        }
        try:
            with Connection(address, op) as server:
                server.publish("$JS.API.CONSUMER.CREATE.watch", json.dumps({"stream_name": "watch", "config": config}))
                # Nobody replies if the consumer is placed on an unreachable server.
                checked(server.reply(max(op.timeout - SILENCE_S, 0.001)))
        except (OSError, RuntimeError) as error:
            self.connection.close()
            raise schism.Fail(f"unavailable: {error}") from error
        self._heard_at = time.monotonic()

    def poll(self, op: schism.Op) -> list[Any]:
        """Raises OSError if the watch has ended."""
        self.connection.op = op
        messages: list[Any] = []
        reserve = max(op.timeout - POLL_S, op.timeout / 2)
        while op.timeout > reserve:
            try:
                message = self.connection.receive(reserve)
            except TimeoutError:
                if not messages and time.monotonic() - self._heard_at > SILENCE_S:
                    raise ConnectionError("no heartbeat") from None
                break
            self._heard_at = time.monotonic()
            if not message.body:
                sent = re.search(r"Nats-Last-Consumer: (\d+)", message.headers)
                if sent is None or int(sent[1]) != self._delivered:
                    raise ConnectionError(f"after delivery {self._delivered}: {message.headers!r}")
                continue
            self._delivered += 1
            if int(message.delivery()) != self._delivered:
                raise ConnectionError(f"delivery {self._delivered} was lost")
            # A server that does not have the first revision yet may start at the end of its copy.
            if (revision := int(message.sequence())) >= self._from:
                self._from = 0
                key, value = json.loads(message.body)
                event = {"revision": revision, "key": key, "type": "delete" if value is None else "put", "value": value}
                messages.append({"events": [event]})
        return messages


class Watches(Streams):
    _watch: Watch | None = None

    def _log_change(self, op: schism.Op) -> dict[str, int]:
        return {"revision": self._store(op, f"watch.{op.key}", json.dumps([op.key, op.value]))}

    def _close_watch(self) -> None:
        if self._watch is not None:
            self._watch.connection.close()
        self._watch = None

    def watch(self, op: schism.Op) -> None:
        self._close_watch()
        self._watch = Watch(self._nodes[op.node], op)

    def poll(self, op: schism.Op) -> list[Any]:
        if schism.hello["workload"] != "watch":
            return super().poll(op)
        if self._watch is None:
            raise schism.Fail("no-watch")
        try:
            messages = self._watch.poll(op)
        except OSError as error:
            self._close_watch()
            raise schism.Fail(f"no-watch: {error}") from error
        if not messages:
            raise schism.Fail("empty")
        return messages
