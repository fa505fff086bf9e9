import time
from xmlrpc.client import ServerProxy

import schism


class Client:
    def __init__(self, nodes):
        self._server, self._next = ServerProxy("http://" + nodes["n1"], allow_none=True), None

    def write(self, op):
        return self._server.write(op.key, op.value)

    def watch(self, op):
        self._next = op.value["from"]

    def poll(self, op):
        if self._next is None:
            raise schism.Fail("no-watch")
        time.sleep(0.1)
        if not (events := self._server.since(self._next)):
            raise schism.Fail("empty")
        self._next += len(events)
        return [{"events": events}]


schism.serve(Client)
