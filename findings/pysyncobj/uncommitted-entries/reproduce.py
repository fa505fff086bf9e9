#!/usr/bin/env python3
"""Sends a snapshot to a deposed PySyncObj leader that has an uncommitted command.

Three servers share one process, and their messages arrive in order, one for each tick. Exits with 1
if the deposed leader acknowledges a command that is lost. Needs `pip install pysyncobj==0.3.17`.
"""

import sys
import time
from collections import deque
from collections.abc import Callable
from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf
from pysyncobj.batteries import ReplList
from pysyncobj.node import Node
from pysyncobj.transport import Transport

NAMES = ("a", "b", "c")
inboxes: dict[str, deque[tuple[str, Any]]] = {name: deque() for name in NAMES}
isolated: set[str] = set()


class Link(Transport):
    def __init__(self, name: str) -> None:
        super().__init__(None, None, [])
        self.name = name

    def send(self, node: Node, message: Any) -> bool:
        if not {self.name, node.id} & isolated:
            inboxes[node.id].append((self.name, message))
        return True


links = {name: Link(name) for name in NAMES}
values = {name: ReplList() for name in NAMES}
servers: dict[str, SyncObj] = {}


def run_until(done: Callable[[], object]) -> None:
    while not done():
        for name, server in servers.items():
            if inboxes[name]:
                sender, message = inboxes[name].popleft()
                links[name]._onMessageReceived(Node(sender), message)
            server.doTick(0.001)


def run_for(seconds: float) -> None:
    end = time.monotonic() + seconds
    run_until(lambda: time.monotonic() > end)


def leader() -> str:
    """The leader among the servers that are not isolated, or an empty string."""
    return next((name for name in NAMES if name not in isolated and servers[name]._isLeader()), "")


def main() -> int:
    for name in NAMES:
        peers = [Node(peer) for peer in NAMES if peer != name]
        conf = SyncObjConf(autoTick=False)
        servers[name] = SyncObj(Node(name), peers, conf, consumers=[values[name]], transport=links[name])
        for peer in peers:
            links[name]._onNodeConnected(peer)
    run_until(leader)
    run_for(0.5)
    old = leader()
    isolated.add(old)
    errors: list[int] = []
    values[old].append("uncommitted", callback=lambda _, error: errors.append(error))
    run_until(leader)
    new = leader()
    for value in range(3):
        values[new].append(value)
    run_for(0.5)
    servers[new].forceLogCompaction()
    run_for(0.5)
    isolated.clear()
    run_for(2)
    is_acknowledged = errors == [FAIL_REASON.SUCCESS]
    print(f"the deposed leader acknowledged its command: {is_acknowledged}")
    for name in NAMES:
        print(f"{name} has {values[name].rawData()}")
    return int(is_acknowledged and "uncommitted" not in values[new].rawData())


if __name__ == "__main__":
    sys.exit(main())
