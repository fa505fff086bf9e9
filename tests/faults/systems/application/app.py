"""A lease store that logs events, and a replica that works once more before it checks its lease."""

import json
import os
import secrets
import socket
import sys
import time
from pathlib import Path

connection = socket.socket(type=socket.SOCK_DGRAM)


def store(lease, fenced):
    password = secrets.token_hex(8)
    connection.bind(("", 7000))
    Path("new").write_text(password)
    Path("new").rename("password")
    holder, expiry, job = None, 0, 0
    while True:
        data, peer = connection.recvfrom(1000)
        event, now = json.loads(data), time.time()
        assert event.pop("password") == password
        if event["f"] == "acquire":
            if holder == event["by"]:
                event["f"] = "renew"
            elif now < expiry:
                event["type"] = "fail"
            if "type" not in event:
                holder, expiry, event["ttl_ms"] = event["by"], now + int(lease), 1000 * int(lease)
            connection.sendto(json.dumps(job + 1 if holder == event["by"] else None).encode(), peer)
        elif fenced == "true" and holder != event["by"]:
            event |= {"type": "fail", "error": "stale-token"}
        else:
            job = max(job, event["value"])
        print(json.dumps(event | {"time": now}), flush=True)


def replica(db, name, work, status):
    def send(**event):
        connection.sendto(json.dumps(event | {"by": name, "password": os.environ["PASSWORD"]}).encode(), (db, 7000))

    job = None
    while True:
        send(f="acquire")
        granted = json.loads(connection.recv(1000))
        if job and not granted:
            send(f=work, value=job + 1)
            sys.exit(int(status))
        if job := granted:
            send(f=work, value=job)
        time.sleep(0.1)


{"store": store, "replica": replica}[sys.argv[1]](*sys.argv[2:])
