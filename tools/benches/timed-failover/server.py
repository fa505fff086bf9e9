"""n1 leads until n2, which copies its data three times a second, takes over. Followers forward requests, and hang if that fails."""

import json
import os
import socket
import socketserver
import sys
import threading
import time
from typing import Any

NAME, DELAY = sys.argv[1], int(sys.argv[4]) / 1000
HOSTS = {"n1": sys.argv[2], "n2": sys.argv[3]}
sets: dict[str, list[int]] = {}
promoted = threading.Event()


def log(what: str, value: object) -> None:
    os.write(1, f"truth {what} {json.dumps(value)}\n".encode())


def ask(server: str, request: list[Any], timeout: float) -> Any:
    with socket.create_connection((HOSTS[server], 7000), timeout) as peer:
        peer.sendall(json.dumps(request).encode() + b"\n")
        return json.loads(peer.makefile().readline())


def answer(request: list[Any]) -> Any:
    function, key, value = request
    if function == "copy":
        return sets
    leader = ("n2" if promoted.is_set() else "n1") if NAME == "n2" else ask("n2", ["leader", None, None], 5)
    if function == "leader":
        return leader
    if leader != NAME:
        return ask(leader, request, 10)
    if function == "add":
        sets.setdefault(key, []).append(value)
        log("added", [key, value])
        return value
    return sets.get(key, [])


class Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        try:
            self.wfile.write(json.dumps(answer(json.loads(self.rfile.readline()))).encode() + b"\n")
        except (OSError, ValueError):
            time.sleep(10)


def follow() -> None:
    heard = float("inf")
    while time.monotonic() < heard + DELAY:
        time.sleep(0.3)
        try:
            sets.update(ask("n1", ["copy", None, None], 0.3))
            heard = time.monotonic()
        except (OSError, ValueError):
            pass
    log("kept", sets)
    log("promoted", time.monotonic())
    promoted.set()


def tick() -> None:
    while NAME == "n1":
        log("alive", time.monotonic())
        time.sleep(0.005)


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer.request_queue_size = 512
threading.Thread(target=follow if NAME == "n2" else tick, daemon=True).start()
socketserver.ThreadingTCPServer(("", 7000), Handler).serve_forever()
