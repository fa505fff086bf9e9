"""A minimal client for etcd's HTTP gateway."""

import base64
import json
import urllib.request
from typing import Any

KEY = base64.b64encode(b"own-tests").decode()


def _call(endpoint: str, path: str, **body: object) -> Any:
    request = json.dumps({"key": KEY, **body}).encode()
    with urllib.request.urlopen(f"http://{endpoint}/v3/kv/{path}", request, timeout=0.5) as response:
        return json.load(response)


def write(endpoint: str) -> int:
    """Writes the key, and returns its revision. Raises OSError without an answer."""
    return int(_call(endpoint, "put", value=KEY)["header"]["revision"])


def read(endpoint: str, serializable: bool = False) -> int:
    """The revision of the key's last write. Raises OSError without an answer."""
    versions = _call(endpoint, "range", serializable=serializable).get("kvs", [])
    return int(versions[0]["mod_revision"]) if versions else 0
