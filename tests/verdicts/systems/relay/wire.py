"""One JSON request for each connection."""

import json
import socket


def call(host, request, timeout):
    with socket.create_connection((host, 7000), timeout) as link:
        link.sendall(json.dumps(request).encode() + b"\n")
        return json.loads(link.makefile().readline())
