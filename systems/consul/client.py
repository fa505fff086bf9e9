import base64
import json
import sys
import time
import urllib.error
import urllib.request

import schism
from recipes import Recipes


class Client(Recipes):
    def __init__(self, nodes):
        self._nodes, self._sessions = nodes, {}  # lock -> (session, its TTL in ms)

    def _ask(self, op, method, path, body=None):
        """urllib sends a request once. The answer is None for what is not there."""
        data = json.dumps(body).encode() if method == "PUT" else None
        request = urllib.request.Request(f"http://{self._nodes[op.node]}/v1/{path}", data, method=method)
        try:
            return json.load(urllib.request.urlopen(request, timeout=op.timeout))
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return None
            raise

    def acquire(self, op):
        """Consul refuses a TTL below its minimum. The token is how often the lock was taken."""
        ttl, sent = max(op.value["ttl_ms"], int(sys.argv[2])), time.monotonic()
        # With the default check, a session also ends when the server that created it fails.
        settings = {"TTL": f"{ttl}ms", "LockDelay": sys.argv[1], "NodeChecks": []}
        try:
            session = self._ask(op, "PUT", "session/create", settings)["ID"]
        except OSError as error:
            raise schism.Fail(f"unavailable: {error}")  # a session alone holds nothing
        if not self._ask(op, "PUT", f"kv/lock/{op.key}?acquire={session}"):
            raise schism.Fail("held")
        if (time.monotonic() - sent) * 1000 > ttl / 20:  # so that the lock lasts for the TTL that is reported
            self._ask(op, "PUT", f"session/renew/{session}")
        [lock] = self._ask(op, "GET", f"kv/lock/{op.key}?consistent")
        if lock.get("Session") != session:  # LockIndex may be that of a successor
            raise RuntimeError("the lock was lost before its token was read")
        self._sessions[op.key] = session, ttl
        return {"token": lock["LockIndex"], "ttl_ms": ttl}

    def _session(self, op):
        if op.key not in self._sessions:
            raise schism.Fail("not-held")
        return self._sessions[op.key]

    def renew(self, op):
        session, ttl = self._session(op)
        if not self._ask(op, "PUT", f"session/renew/{session}"):
            raise schism.Fail("not-held")
        return {"ttl_ms": ttl}

    def release(self, op):
        """Destroying the session instead would start the lock-delay, and succeed even after it expired."""
        if not self._ask(op, "PUT", f"kv/lock/{op.key}?release={self._session(op)[0]}"):
            raise schism.Fail("not-held")
        del self._sessions[op.key]

    def read(self, op, mode="consistent"):
        if schism.hello["workload"] == "counter":
            return self._read_counter(op)
        if schism.hello["workload"] == "bank":
            return self._read_balances(op)
        found = self._ask(op, "GET", f"kv/{op.key}?{mode}")
        return json.loads(base64.b64decode(found[0]["Value"])) if found else None

    def read_serializable(self, op):
        return self.read(op, "stale")

    def write(self, op):
        if schism.hello["workload"] == "watch":
            return self._log_change(op)
        if not self._ask(op, "PUT", f"kv/{op.key}", op.value):
            raise RuntimeError("the write was not acknowledged")
        return op.value

    def cas(self, op: schism.Op) -> object:
        old, new = op.value
        try:
            found = self._ask(op, "GET", f"kv/{op.key}?consistent")
        except OSError as error:
            raise schism.Fail(f"unavailable: {error}")
        if (json.loads(base64.b64decode(found[0]["Value"])) if found else None) != old:
            raise schism.Fail("mismatch")
        if not self._ask(op, "PUT", f"kv/{op.key}?cas={found[0]['ModifyIndex'] if found else 0}", new):
            raise schism.Fail("unavailable: a concurrent write changed the version")
        return op.value

    def status(self, op):
        stats = self._ask(op, "GET", "agent/self")["Stats"]
        names = {addr.split(":")[0]: name for name, addr in self._nodes.items()}
        return {"leader": names.get(stats["consul"]["leader_addr"].split(":")[0]), "term": int(stats["raft"]["term"])}


schism.serve(Client, release="checks-owner")
