"""What the Python services share: the job that charges an order, and a shop that places orders."""

import itertools
import json
import os
import sys
import time
import urllib.request
from collections.abc import Callable

IS_FIXED = os.environ.get("FIXED") == "1"


def charge(order: int) -> None:
    headers = {"Content-Type": "application/json"}
    if IS_FIXED:
        headers["Idempotency-Key"] = f"order-{order}"
    body = json.dumps({"order": order}).encode()
    request = urllib.request.Request(os.environ["PROVIDER_URL"] + "/charges", body, headers)
    with urllib.request.urlopen(request, timeout=30) as response:
        response.read()


def place_orders(enqueue: Callable[[int], object]) -> None:
    """Prints each order that the queue has accepted."""
    for order in itertools.count(1001):
        try:
            enqueue(order)
            print(order, flush=True)
        except Exception as error:  # noqa: BLE001 - each framework has its own errors.
            print(error, file=sys.stderr)
        time.sleep(1)
