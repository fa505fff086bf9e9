"""Usage: reproduce.py HOST:PORT, the address of a ZooKeeper server. Exits with 1 if the bug shows."""

import contextlib
import select
import socket
import sys
import threading
import uuid

from kazoo.client import KazooClient

DELETE = (2).to_bytes(4, "big")  # the opcode, which follows a request's length and id
dropped = threading.Event()


def relay(listener: socket.socket, address: str) -> None:
    """Forwards one connection at a time, and closes it instead of forwarding the first delete."""
    host, port = address.split(":")
    while True:
        with listener.accept()[0] as client, socket.create_connection((host, int(port))) as server, contextlib.suppress(ConnectionError):
            forward(client, server)


def forward(client: socket.socket, server: socket.socket) -> None:
    while True:
        source = select.select([client, server], [], [])[0][0]
        if not (data := source.recv(65536)):
            return
        if source is client and data[8:12] == DELETE and not dropped.is_set():
            dropped.set()
            return
        (server if source is client else client).sendall(data)


def main(address: str) -> int:
    listener = socket.create_server(("127.0.0.1", 0))
    threading.Thread(target=relay, args=(listener, address), daemon=True).start()
    direct, relayed = KazooClient(address), KazooClient(f"127.0.0.1:{listener.getsockname()[1]}")
    direct.start()
    relayed.start()
    path = f"/{uuid.uuid4().hex}"
    with direct.Lock(path):
        granted = relayed.Lock(path).acquire(blocking=False)
    assert not granted and dropped.is_set()
    nodes = relayed.retry(relayed.get_children, path)  # waits until the session has resumed
    if not direct.Lock(path).acquire(blocking=False):
        print(f"BUG: nobody holds the lock, but it is blocked by {nodes}")
        return 1
    print("ok: the lock is free")
    return 0


if len(sys.argv) != 2:
    print(__doc__, file=sys.stderr)
    sys.exit(2)
sys.exit(main(sys.argv[1]))
