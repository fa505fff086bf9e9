import sys
import time
import uuid
from typing import Any

import pymongo
import schism
from pymongo.errors import AutoReconnect, PyMongoError, ServerSelectionTimeoutError

WRITE_CONCERN = int(sys.argv[1]) if sys.argv[1].isdigit() else sys.argv[1]
NOT_WRITABLE_PRIMARY = 10107
PRIMARY, SECONDARY = 1, 2


def assign(value: object) -> dict[str, object]:
    """An update is linearizable only if it changes the document, so each one increments a counter."""
    return {"$set": {"v": value}, "$inc": {"updates": 1}}


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes
        self._servers: dict[str, Any] = {}

    def _server(self, op: schism.Op, node: str) -> Any:
        """A direct connection without retries: the driver neither looks for the primary nor sends anything twice."""
        if node not in self._servers:
            timeouts = ["socketTimeoutMS", "connectTimeoutMS", "serverSelectionTimeoutMS"]
            options = dict.fromkeys(timeouts, op.timeout * 1000)
            self._servers[node] = pymongo.MongoClient(
                self._nodes[node], directConnection=True, retryWrites=False, retryReads=False, **options
            )
        return self._servers[node]

    def _write(self, op: schism.Op, command: str, collection: str, **arguments: object) -> int:
        """Returns the number of matching documents. A raw command tells a refusal from an unreplicated write."""
        database = self._server(op, op.node).schism
        try:
            reply = database.command(command, collection, writeConcern={"w": WRITE_CONCERN}, **arguments)
        except ServerSelectionTimeoutError:
            raise schism.Fail("unreachable")
        except AutoReconnect as error:
            if isinstance(error.details, dict) and error.details.get("code") == NOT_WRITABLE_PRIMARY:
                raise schism.Fail("not-leader")
            raise
        if errors := reply.get("writeErrors") or reply.get("writeConcernError"):
            raise RuntimeError(errors)
        return reply["n"]

    def read(self, op: schism.Op, level: str = "linearizable") -> object:
        database = self._server(op, op.node).schism
        registers = database.get_collection("registers", read_concern=pymongo.read_concern.ReadConcern(level))
        return (registers.find_one({"_id": op.key}) or {}).get("v")

    def read_serializable(self, op: schism.Op) -> object:
        return self.read(op, "local")

    def write(self, op: schism.Op) -> object:
        update = {"q": {"_id": op.key}, "u": assign(op.value), "upsert": True}
        self._write(op, "update", "registers", updates=[update])
        return op.value

    def cas(self, op: schism.Op) -> object:
        old, new = op.value
        if self._write(op, "update", "registers", updates=[{"q": {"_id": op.key, "v": old}, "u": assign(new)}]):
            return op.value
        # A deposed primary may find no match in old state. Only a linearizable read shows that the value differs.
        try:
            differs = self.read(op) != old
        except PyMongoError as error:
            raise schism.Fail(f"unavailable: {error}") from error
        raise schism.Fail("mismatch" if differs else "unavailable: the update did not see the current value")

    def add(self, op: schism.Op) -> object:
        if schism.hello["workload"] == "counter":
            increment = {"q": {"_id": op.key}, "u": {"$inc": {"v": op.value}}, "upsert": True}
            self._write(op, "update", "registers", updates=[increment])
        else:
            self._write(op, "insert", "elements", documents=[{"v": op.value}])
        return op.value

    def final_read(self, op: schism.Op) -> object:
        """Waits until the node has a new majority write, so that replication lag is not reported as data loss."""
        primary = self.status(op)["leader"]
        if primary is None:
            raise schism.Fail("unavailable: no primary")
        marker, majority = {"_id": uuid.uuid4().hex}, pymongo.WriteConcern(w="majority")
        self._server(op, primary).schism.get_collection("markers", write_concern=majority).insert_one(marker)
        database = self._server(op, op.node).schism

        def caught_up(seconds: float) -> bool:
            time.sleep(seconds / 2)
            return database.markers.find_one(marker) is not None

        if not op.wait(caught_up):
            raise schism.Fail("unavailable: the node has not caught up")
        return [element["v"] for element in database.elements.find()]

    def status(self, op: schism.Op) -> dict[str, Any]:
        admin = self._server(op, op.node).admin
        status = admin.command("replSetGetStatus")
        if status["myState"] == PRIMARY:
            ready = not op.value or admin.command("hello")["isWritablePrimary"]
            return {"leader": op.node, "term": status["term"], "ready": ready}
        # A secondary learns a new term before it forgets the old primary, so its term is left out.
        primaries = [member["name"] for member in status["members"] if member["state"] == PRIMARY]
        leader = next((name for name, addr in self._nodes.items() if [addr] == primaries), None)
        return {"leader": leader, "ready": status["myState"] == SECONDARY}


schism.serve(Client)
