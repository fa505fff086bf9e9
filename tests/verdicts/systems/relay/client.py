import schism
import wire


class Client:
    def __init__(self, nodes):
        self._nodes = nodes

    def _ask(self, op):
        node = op.node if op.f in ("final-read", "replica-state") else None
        try:
            error, value = wire.call(self._nodes[node or "n1"].split(":")[0], [op.f, op.value], op.timeout)
        except ConnectionRefusedError:
            raise schism.Fail("unreachable") from None
        if error:
            raise schism.Fail(error)
        return value

    add = final_read = enqueue = dequeue = drain = replica_state = _ask


schism.serve(Client)
