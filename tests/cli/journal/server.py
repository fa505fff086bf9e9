import json
import os
import socket
import sys
from pathlib import Path

host, port, atomic = sys.argv[1:]
STORED = Path("data/set")


def store(elements):
    path = STORED.with_suffix(".new") if atomic == "true" else STORED
    with path.open("w") as file:
        print(*elements, file=file, flush=True)
        os.fsync(file)
    if path != STORED:
        path.rename(STORED)
        directory = os.open("data", os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)


STORED.parent.mkdir(exist_ok=True)
elements = [int(it) for it in STORED.read_text().split()] if STORED.exists() else []
listener = socket.create_server((host, int(port)))
while True:
    with listener.accept()[0] as connection:
        if (request := connection.recv(100)).isdigit():
            elements.append(int(request))
            # A crash at a random moment should miss the rewrite, so most elements are only appended.
            if len(elements) % 60 == 0:
                store(elements)
            else:
                with STORED.open("a") as file:
                    print(elements[-1], file=file, flush=True)
                    os.fsync(file)
        connection.sendall(json.dumps(elements if request == b"read" else None).encode())
