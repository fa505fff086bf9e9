"""Prints each change of a key, from a watch through this member's gateway: `account.py URL`.

A watch does not name the writer. schism finds it by the revision, which is also in the reply to the request.
"""

import base64
import http.client
import json
import sys
import time
import urllib.request
from typing import Any

EVERY_KEY = {"key": "AA==", "range_end": "AA==", "prev_kv": True}


def say(**line: Any) -> None:
    print(json.dumps(line), flush=True)


def text(item: dict[str, Any], field: str) -> str:
    return base64.b64decode(item.get(field, "")).decode("latin-1")


def print_event(event: dict[str, Any]) -> None:
    new, old = event["kv"], event.get("prev_kv")
    is_deleted = event.get("type") == "DELETE"
    say(
        id=f"{new['mod_revision']} {new['key']}",
        position=int(new["mod_revision"]),
        time=time.time(),
        verb="DELETE" if is_deleted else "PUT",
        path=text(new, "key"),
        row=text(new, "key"),
        old={"value": text(old, "value")} if old else {} if is_deleted else None,
        new=None if is_deleted else {"value": text(new, "value")},
        expires="lease" in new or "lease" in (old or {}),
    )


# Revision 0 is the present. A watch that is renewed begins with the last one that it has seen.
revision = 0
while True:
    request = json.dumps({"create_request": EVERY_KEY | {"start_revision": revision}}).encode()
    try:
        with urllib.request.urlopen(f"{sys.argv[1]}/v3/watch", request) as replies:
            for reply in replies:
                result = json.loads(reply).get("result", {"canceled": True})
                if result.get("canceled"):
                    revision = int(result.get("compact_revision", revision))
                    raise ConnectionError("the member has cancelled the watch")
                revision = revision or int(result["header"]["revision"]) + 1
                say(ready=True)
                for event in result.get("events", []):
                    print_event(event)
                    revision = int(event["kv"]["mod_revision"])
    except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
        say(error=repr(error))
    time.sleep(0.2)
