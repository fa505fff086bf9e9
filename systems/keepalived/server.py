"""Replies to every connection, on any address of the node, with the node's name."""

import contextlib
import socket
import sys


def main(name: str, port: int) -> None:
    with socket.create_server(("", port)) as server:
        while True:
            with contextlib.suppress(ConnectionError), server.accept()[0] as connection:
                connection.sendall(name.encode())


main(sys.argv[1], int(sys.argv[2]))
