"""Converts the API server's audit log to observed events. The arguments name resources to ignore.

Each node authenticates under its own name. A grant's token, and a write's `seq`, is its resourceVersion.
"""

import json
import sys
from typing import Any

Json = dict[str, Any]


class Converter:
    def __init__(self, ignored: list[str]) -> None:
        self.ignored = ignored
        self.holders: dict[str, tuple[str, str]] = {}  # node and holderIdentity, by Lease
        self.versions: set[int] = set()

    def convert(self, entry: Json) -> Json | None:
        node, code = entry["user"]["username"], entry["responseStatus"]["code"]
        resource = entry.get("objectRef", {}).get("resource", "")
        meta = entry.get("responseObject", {}).get("metadata") or {}
        version = int(meta.get("resourceVersion") or 0)
        # A write that changes nothing returns the version of an earlier one. Deletions and bindings may return none.
        is_change = not version or version not in self.versions
        self.versions.add(version)
        is_query = resource.endswith("reviews") or "dryRun=" in entry["requestURI"]
        if node == "load" or resource in self.ignored or is_query:
            return None
        if resource == "leases":
            return self.lease(node, entry, version) if code < 300 else None
        name = meta.get("name") or entry.get("objectRef", {}).get("name", "")
        write: Json = {"f": "put", "key": "api", "value": f"{entry['verb']} {resource}/{name}"}
        if code >= 500:
            # A kill cancels the holder's open requests. Those that end during its term are not stale.
            is_holder = any(holder == node for holder, _ in self.holders.values())
            return None if is_holder else {**write, "type": "info", "error": f"status {code}"}
        if code >= 300:
            return {**write, "type": "fail", "error": f"status {code}"}
        if version and entry["verb"] in ("create", "update"):
            write["seq"] = version
        return write if is_change else None

    def lease(self, node: str, entry: Json, version: int) -> Json | None:
        name, spec = entry["objectRef"]["name"], entry["responseObject"].get("spec", {})
        previous = self.holders.pop(name, None)
        if entry["verb"] == "delete" or not spec.get("holderIdentity"):
            return {"f": "release", "key": name} if previous else None
        self.holders[name] = (node, spec["holderIdentity"])
        event = {"key": name, "ttl_ms": 1000 * spec["leaseDurationSeconds"]}
        if previous == self.holders[name]:
            # client-go compares renewal times in whole seconds, so a standby may miss the last second's renewals.
            return {**event, "f": "renew", "ttl_ms": event["ttl_ms"] - 1000}
        return {**event, "f": "acquire", "token": version}


def main() -> None:
    converter = Converter(sys.argv[1:])
    for entry in map(json.loads, sys.stdin):
        if event := converter.convert(entry):
            times = {"begin": entry["requestReceivedTimestamp"], "end": entry["stageTimestamp"]}
            print(json.dumps({"by": entry["user"]["username"], **event, **times}), flush=True)


main()
