"""Holds a Lease, and writes to a ConfigMap after each renewal. With --fenced, a later holder's token stops the write."""

import json
import os
import socket
import ssl
import sys
import time
import urllib.error
import urllib.request
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

Json = dict[str, Any]

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
NAMESPACE = (ACCOUNT / "namespace").read_text()
LEASE = f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/app"
RESOURCE = f"/api/v1/namespaces/{NAMESPACE}/configmaps/resource"
TLS = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
IDENTITY = f"{socket.gethostname()}_{time.time_ns()}"
LEASE_S = 4


def call(path: str, update: Json | None = None) -> Json:
    """Reads an object, or replaces it. An empty result means that someone else changed it first."""
    url = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}{path}"
    headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": "application/json"}
    body = None if update is None else json.dumps(update).encode()
    request = urllib.request.Request(url, body, headers, method="PUT" if body else "GET")
    try:
        with urllib.request.urlopen(request, context=TLS) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        if error.code != 409:
            raise
        return {}


def report(f: str, begin: float, **fields: object) -> None:
    print(json.dumps({"f": f, "begin": begin, "end": time.time(), **fields}))


def renew(lease: Json, token: int) -> Json:
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    if lease["spec"].get("holderIdentity") != IDENTITY:
        lease["spec"].update(holderIdentity=IDENTITY, acquireTime=now, leaseTransitions=token)
    lease["spec"].update(renewTime=now, leaseDurationSeconds=LEASE_S)
    return call(LEASE, lease)


def acquire() -> Json:
    """Waits until the Lease has not changed for its duration, and takes it."""
    version, since = None, 0.0
    while True:
        lease = call(LEASE)
        if lease["metadata"]["resourceVersion"] != version:
            version, since = lease["metadata"]["resourceVersion"], time.monotonic()
        is_free = not lease["spec"].get("holderIdentity") or time.monotonic() - since > LEASE_S
        if is_free and (won := renew(lease, lease["spec"]["leaseTransitions"] + 1)):
            return won
        time.sleep(0.3)


def write(token: int) -> None:
    begin = time.time()
    while True:
        resource = call(RESOURCE)
        if "--fenced" in sys.argv and int(resource["data"]["token"]) > token:
            return report("put", begin, type="fail", error="stale-token")
        resource["data"] = {"token": str(token), "time": str(begin)}
        if written := call(RESOURCE, resource):
            return report("put", begin, seq=written["metadata"]["resourceVersion"])


def main() -> None:
    while True:
        lease, begin = acquire(), time.time()
        token = lease["spec"]["leaseTransitions"]
        while lease:
            time.sleep(0.2)  # the work whose result is written
            write(token)
            time.sleep(0.3)
            begin = time.time()
            lease = renew(lease, token)
        report("lost", begin)


main()
