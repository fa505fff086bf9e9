"""Numbers orders. Several copies run, and the one that holds a lease in etcd writes to a shared SQLite file.

The bug: the leader trusts its lease between two renewals, so after a freeze it uses numbers again.
With --fenced, the store refuses a write whose fencing token is older than one that it has seen.
"""

import base64
import json
import os
import sqlite3
import sys
import time
import urllib.request
from typing import Any

LEASE_S = 5
ORDERS_PER_RENEWAL = 15
KEY = base64.b64encode(b"/numberer/leader").decode()
IS_FENCED = "--fenced" in sys.argv

endpoints = os.environ["ETCD_ENDPOINTS"].split(",")
store = sqlite3.connect("orders.db", isolation_level=None)
# A copy that freezes while it waits for the disk would keep SQLite's lock, and so stop its successor too.
store.execute("pragma synchronous = off")


def ask_etcd(path: str, request: dict[str, Any]) -> Any:
    for endpoint in list(endpoints):
        try:
            with urllib.request.urlopen(f"{endpoint}/v3/{path}", json.dumps(request).encode(), timeout=1) as reply:
                return json.loads(reply.readline())
        except OSError:
            endpoints.append(endpoints.pop(0))
    raise ConnectionError("no member of etcd answers")


def campaign() -> tuple[str, int] | None:
    """Returns the lease and the fencing token, if this copy has won."""
    lease = ask_etcd("lease/grant", {"TTL": LEASE_S})["ID"]
    is_free = {"key": KEY, "target": "CREATE", "create_revision": 0}
    take = {"request_put": {"key": KEY, "lease": lease}}
    reply = ask_etcd("kv/txn", {"compare": [is_free], "success": [take]})
    return (lease, int(reply["header"]["revision"])) if reply.get("succeeded") else None


def write(number: int | None, token: int) -> bool:
    """The check and the write are one statement, so no pause can come between them."""
    statement = "insert into orders select :number, :token"
    if IS_FENCED:
        statement += " where not exists (select 1 from orders where token > :token)"
    return store.execute(statement, {"number": number, "token": token}).rowcount == 1


def lead(lease: str, token: int) -> None:
    print("became leader")
    # This write fences off the former leader, so the number that is read next stays the highest.
    write(None, token)
    [[number]] = store.execute("select coalesce(max(number), 0) from orders")
    while ask_etcd("lease/keepalive", {"ID": lease}).get("result", {}).get("TTL"):
        for _ in range(ORDERS_PER_RENEWAL):
            number += 1
            if not write(number, token):
                return
            print(f"numbered order {number}")
            time.sleep(0.1)


def main() -> None:
    store.execute("create table if not exists orders (number integer, token integer)")
    while True:
        try:
            if won := campaign():
                lead(*won)
                print("stepped down")
        except ConnectionError as error:
            print(error)
        time.sleep(0.5)


if __name__ == "__main__":
    main()
