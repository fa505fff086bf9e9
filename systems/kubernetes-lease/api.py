"""Creates Kubernetes objects from JSON manifests.

    api.py HOST setup [FILE...]    fails until the API server is ready, then creates each object once
    api.py HOST repeat FILE        creates the object twice a second, with a new $NAME each time
"""

import http.client
import json
import os
import ssl
import sys
import time
import uuid
from pathlib import Path
from typing import Any

# The API server generates a self-signed certificate for each run.
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


def request(host: str, path: str, body: dict[str, Any] | None = None) -> bytes:
    headers = {"Authorization": f"Bearer {os.environ['TOKEN']}-load", "Content-Type": "application/json"}
    connection = http.client.HTTPSConnection(host, 6443, timeout=5, context=TLS)
    try:
        connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
        response = connection.getresponse()
        content = response.read()
    finally:
        connection.close()
    if response.status >= 300 and response.status != http.client.CONFLICT:
        raise OSError(f"{path}: {response.status} {content[:400]!r}")
    return content


def create(host: str, manifest: dict[str, Any]) -> None:
    group = f"/{'apis' if '/' in manifest['apiVersion'] else 'api'}/{manifest['apiVersion']}"
    for resource in json.loads(request(host, group))["resources"]:
        if resource["kind"] == manifest["kind"] and "/" not in resource["name"]:
            if resource["namespaced"]:
                group += f"/namespaces/{manifest['metadata'].get('namespace', 'default')}"
            request(host, f"{group}/{resource['name']}", manifest)
            return
    raise OSError(f"{group} has no kind {manifest['kind']}")


def main(host: str, command: str, *files: str) -> None:
    manifests = [Path(file).read_text() for file in files]
    if command == "setup":
        request(host, "/readyz")
        for manifest in manifests:
            create(host, json.loads(manifest))
        return
    while True:
        try:
            for manifest in manifests:
                create(host, json.loads(manifest.replace("$NAME", f"test-{uuid.uuid4().hex[:10]}")))
        except (OSError, http.client.HTTPException) as error:
            print(error, flush=True)
        time.sleep(0.5)


main(*sys.argv[1:])
