"""Locks as etcd v2 keys with a TTL. urllib sends each request once."""

import json
import urllib.error
import urllib.parse
import urllib.request
import uuid
from typing import Any

import schism

REFUSALS = {100: "not-held", 101: "not-held", 105: "held"}


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = nodes
        self._owners: dict[str, str] = {}

    def _request(self, op: schism.Op, method: str, path: str, **query: object) -> Any:
        url = f"http://{self._nodes[op.node]}/v2/{path}?{urllib.parse.urlencode(query)}"
        request = urllib.request.Request(url, method=method)
        try:
            with urllib.request.urlopen(request, timeout=op.timeout) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if refusal := REFUSALS.get(json.load(error).get("errorCode")):
                raise schism.Fail(refusal) from error
            raise

    def _put(self, op: schism.Op, **condition: str) -> Any:
        ttl = -(-op.value["ttl_ms"] // 1000)
        return self._request(op, "PUT", f"keys/{op.key}", value=self._owners[op.key], ttl=ttl, **condition)

    def acquire(self, op: schism.Op) -> dict[str, int]:
        self._owners[op.key] = uuid.uuid4().hex
        return {"token": self._put(op, prevExist="false")["node"]["createdIndex"]}

    def renew(self, op: schism.Op) -> None:
        # A new leader expires keys at its next sync tick, up to 500 ms later. Check the expiry
        # first, so that the outcome does not depend on a race with that tick.
        if self._request(op, "GET", f"keys/{op.key}", quorum="true")["node"].get("ttl", 0) <= 0:
            raise schism.Fail("expiring")
        self._put(op, prevValue=self._owners[op.key])

    def release(self, op: schism.Op) -> None:
        self._request(op, "DELETE", f"keys/{op.key}", prevValue=self._owners[op.key])

    def status(self, op: schism.Op) -> dict[str, str | None]:
        names = {one["id"]: one["name"] for one in self._request(op, "GET", "members")["members"]}
        leader = self._request(op, "GET", "stats/self")["leaderInfo"]["leader"]
        return {"leader": names.get(leader) or None}


schism.serve(Client)
