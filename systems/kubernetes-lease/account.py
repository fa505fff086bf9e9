"""Prints each change of an object, from the API server's audit log: `account.py LOG [IGNORED RESOURCES]`.

The log has only the new object, so the old one is that of the latest earlier entry.
"""

import json
import sys
import time
from collections.abc import Iterator
from datetime import datetime
from typing import Any

Json = dict[str, Any]

# The server sets these itself, so they say nothing about the writer's work.
BOOKKEEPING = ("uid", "resourceVersion", "generation", "creationTimestamp")


def follow(path: str) -> Iterator[str]:
    # The server creates the file only with its first entry.
    with open(path, "a+", encoding="utf-8") as log:
        log.seek(0)
        print(json.dumps({"ready": True}), flush=True)
        line = ""
        while True:
            line += log.readline()
            if line.endswith("\n"):
                yield line
                line = ""
            else:
                time.sleep(0.02)


def row_of(item: Json) -> Json:
    metadata = {key: value for key, value in item["metadata"].items() if key not in BOOKKEEPING}
    return item | {"metadata": metadata}


def change_of(entry: Json, rows: dict[str, Json]) -> Json | None:
    target, item = entry.get("objectRef", {}), entry.get("responseObject", {})
    resource = target.get("resource", "")
    is_query = resource.endswith("reviews") or "dryRun=" in entry["requestURI"]
    if entry["responseStatus"]["code"] >= 300 or is_query or resource in sys.argv[2:]:
        return None
    name = f"{target.get('namespace', '')}/{item.get('metadata', {}).get('name') or target.get('name')}"
    key = f"{resource}/{name}"
    old = rows.get(key)
    if entry["verb"] == "delete":
        new, old = None, rows.pop(key, {})
    elif item.get("kind") in (None, "Status") or entry["verb"] == "deletecollection":
        return None
    else:
        new = rows[key] = row_of(item)
        old = old or (None if entry["responseStatus"]["code"] == 201 else {})
    if new == old:
        return None
    return {
        "client": f"{entry['sourceIPs'][-1]}:0",
        "time": datetime.fromisoformat(entry["requestReceivedTimestamp"]).timestamp(),
        "verb": entry["verb"],
        "table": resource,
        "row": name,
        "old": old,
        "new": new,
        "expires": resource == "leases",
    }


def main() -> None:
    rows: dict[str, Json] = {}
    for line in follow(sys.argv[1]):
        try:
            entry = json.loads(line)
        except json.JSONDecodeError:
            # A server that is killed leaves a line unfinished.
            continue
        if change := change_of(entry, rows):
            print(json.dumps(change), flush=True)


main()
