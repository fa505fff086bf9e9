"""A replicated key-value store and set on the Raft library PySyncObj, with an HTTP interface.

`POST /NAME` with a JSON array calls the method NAME of `Store`. Reads go through the log too.
"""

import argparse
import json
import logging
import os
import socketserver
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, SyncObjException, replicated

RAFT_PORT = 7101
log = logging.getLogger(__name__)
METHODS = ("get", "put", "cas", "add", "members")
# After these errors, the command is in no log and never will be.
REFUSALS = (FAIL_REASON.QUEUE_FULL, FAIL_REASON.MISSING_LEADER)


class Store(SyncObj):
    """The replicated state. PySyncObj writes its attributes to the snapshot."""

    def __init__(self, address: str, peers: list[str], conf: SyncObjConf) -> None:
        super().__init__(address, peers, conf)
        self.values: dict[str, Any] = {}
        self.elements: list[Any] = []

    @replicated
    def get(self, key: str) -> Any:
        return self.values.get(key)

    @replicated
    def put(self, key: str, value: Any) -> None:
        self.values[key] = value

    @replicated
    def cas(self, key: str, old: Any, new: Any) -> bool:
        if self.values.get(key) != old:
            return False
        self.values[key] = new
        return True

    @replicated
    def add(self, element: Any) -> None:
        self.elements.append(element)

    @replicated
    def members(self) -> list[Any]:
        return list(self.elements)


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 256
    store: Store
    names: dict[str, str]


class Handler(BaseHTTPRequestHandler):
    server: Server

    def do_POST(self) -> None:
        arguments = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        code, reply = self.call(self.path[1:], arguments)
        body = json.dumps(reply).encode()
        with suppress(ConnectionError):
            self.send_response(code)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    def call(self, name: str, arguments: list[Any]) -> tuple[int, Any]:
        store = self.server.store
        if name == "status":
            status = store.getStatus()
            leader = status["leader"] and self.server.names[status["leader"].id]
            return 200, {"leader": leader, "term": status["raft_term"]}
        if name not in METHODS:
            return 404, "no such method"
        try:
            return 200, getattr(store, name)(*arguments, sync=True, timeout=5)
        except SyncObjException as error:
            return 503 if error.errorCode in REFUSALS else 504, f"error {error.errorCode}"

    def log_message(self, format: str, *args: Any) -> None:
        """Requests are not logged."""


def log_journal(store: Store, event: str) -> None:
    status = store.getStatus()
    log.info("%s: %d entries in the journal, applied up to %d", event, status["log_len"], status["last_applied"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ip", required=True)
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--peers", nargs="+", required=True, metavar="NAME=IP", help="all servers, with this one")
    parser.add_argument("--election-ms", type=int, default=500)
    parser.add_argument("--snapshot-every", type=int, default=5000)
    args = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    os.makedirs("data", exist_ok=True)
    conf = SyncObjConf(
        journalFile="data/journal",
        fullDumpFile="data/snapshot",
        logCompactionMinEntries=args.snapshot_every,
        raftMinTimeout=args.election_ms / 1000,
        raftMaxTimeout=args.election_ms / 500,
        connectionRetryTime=0.2,
        commandsWaitLeader=False,
        autoTick=False,
        onStateChanged=lambda _, role: log.info("became %s", ("follower", "candidate", "leader")[role]),
    )
    server = Server((args.ip, args.port), Handler)
    server.names = {f"{ip}:{RAFT_PORT}": name for name, ip in (peer.split("=") for peer in args.peers)}
    address = f"{args.ip}:{RAFT_PORT}"
    server.store = store = Store(address, [peer for peer in server.names if peer != address], conf)
    log_journal(store, "opened the journal")
    store.doTick(0)
    log_journal(store, "loaded the snapshot")
    threading.Thread(target=server.serve_forever, daemon=True).start()
    while True:
        store.doTick(0.02)


if __name__ == "__main__":
    main()
