import json
import socket

import schism


class Client:
    def __init__(self, nodes):
        self._address = nodes["n1"].split(":")

    def _call(self, op, request):
        try:
            connection = socket.create_connection(self._address, op.timeout)
        except ConnectionRefusedError as error:
            raise schism.Fail("unreachable") from error
        with connection:
            connection.sendall(str(request).encode())
            return json.load(connection.makefile())

    def add(self, op):
        self._call(op, op.value)
        return op.value

    def final_read(self, op):
        return self._call(op, "read")


schism.serve(Client)
