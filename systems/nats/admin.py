"""Administers JetStream for the faults and membership hooks: `admin.py HOST PORT COMMAND [ARGUMENT]`."""

import json
import socket
import sys
import time
import uuid
from pathlib import Path
from typing import Any

SYSTEM_USER = {"user": "schism", "pass": "schism"}
METADATA = "the metadata group"
ELECTION_S = 15


def request(subject: str, body: object = None, user: dict[str, str] | None = None) -> Any:
    login = json.dumps({"verbose": False, **(user or {})})
    inbox, payload = f"_INBOX.{uuid.uuid4().hex}", "" if body is None else json.dumps(body)
    with socket.create_connection((sys.argv[1], int(sys.argv[2])), 2) as connection, connection.makefile("rb") as lines:
        publish = f"PUB {subject} {inbox} {len(payload)}\r\n{payload}\r\n"
        connection.sendall(f"CONNECT {login}\r\nSUB {inbox} 1\r\n{publish}".encode())
        for line in lines:
            if line.startswith(b"{") and "error" not in (reply := json.loads(line)):
                return reply
            if line.startswith((b"{", b"-ERR")):
                print(line.decode(), file=sys.stderr)
    raise ConnectionError(f"no reply to {subject}")


def cluster_of(group: str) -> Any:
    if group == METADATA:
        return request("$SYS.REQ.SERVER.PING.JSZ", {"leader_only": True}, SYSTEM_USER)["data"]["meta_cluster"]
    return request(f"$JS.API.STREAM.INFO.{group}")["cluster"]


def step_down(group: str) -> None:
    if group == METADATA:
        request("$JS.API.META.LEADER.STEPDOWN", {}, SYSTEM_USER)
    else:
        request(f"$JS.API.STREAM.LEADER.STEPDOWN.{group}")


def members(removed: list[str]) -> None:
    meta = cluster_of(METADATA)
    peers = [meta["leader"], *(replica["name"] for replica in meta.get("replicas", []))]
    print(*peers)
    for peer in peers:
        if peer.split("-")[0] in removed:
            if peer == meta["leader"]:
                step_down(METADATA)
                sys.exit(f"{peer} led the metadata group and was asked to step down first")
            request("$JS.API.SERVER.REMOVE", {"peer": peer}, SYSTEM_USER)


def await_successor(group: str, former: str) -> str:
    deadline = time.monotonic() + ELECTION_S
    while time.monotonic() < deadline:
        try:
            if (leader := cluster_of(group).get("leader")) not in (None, "", former):
                return f"the leader of {group} was {former}, and is {leader}"
        except OSError as error:  # nobody answers during an election
            print(error, file=sys.stderr)
        time.sleep(0.1)
    sys.exit(f"no other server took over {group} from {former}")


def depose(groups: list[str], record: Path) -> None:
    leaders = {group: cluster_of(group)["leader"] for group in groups}
    record.write_text(json.dumps(leaders))
    for group in groups:
        step_down(group)


match sys.argv[3:]:
    case ["members", *removed]:
        members(removed)
    case ["depose-streams", record]:
        depose(request("$JS.API.STREAM.NAMES")["streams"], Path(record))
    case ["depose-metadata", record]:
        depose([METADATA], Path(record))
    case ["verify-deposed", record]:
        for group, former in json.loads(Path(record).read_text()).items():
            print(await_successor(group, former))
    case _:
        sys.exit(__doc__)
