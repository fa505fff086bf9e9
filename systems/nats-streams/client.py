"""A set that is sharded over streams: each element is a subject in one of them."""

import json
import socket
import sys
import urllib.parse
import urllib.request
import uuid
from typing import Any

import schism

STREAMS = [f"s{number + 1}" for number in range(int(sys.argv[1]))]
CONNECT = 'CONNECT {"verbose": false, "headers": true, "no_responders": true}'


class Client:
    def __init__(self, nodes: dict[str, str]) -> None:
        self._nodes = {name: address.split(":") for name, address in nodes.items()}
        self._uncreated = list(STREAMS)

    def _request(self, op: schism.Op, subject: str, body: object = None) -> Any:
        host, port = self._nodes[op.node]
        try:
            connection = socket.create_connection((host, int(port)), op.timeout)
        except OSError as error:
            raise schism.Fail(f"unreachable: {error}") from error
        inbox, payload = f"_INBOX.{uuid.uuid4().hex}", json.dumps(body)
        with connection, connection.makefile("rb") as lines:
            publish = f"PUB {subject} {inbox} {len(payload)}\r\n{payload}"
            connection.sendall(f"{CONNECT}\r\nSUB {inbox} 1\r\n{publish}\r\n".encode())
            header = next(line for line in lines if line.startswith((b"MSG", b"HMSG")))
            text = lines.read(int(header.split()[-1]))
        if text.startswith(b"NATS/1.0 503"):  # the server delivered the request to no subscriber
            raise schism.Fail("unavailable: no responders")
        if header.startswith(b"HMSG") or "error" in (reply := json.loads(text)):
            raise RuntimeError(text.decode())
        return reply

    def _info(self, op: schism.Op, stream: str, body: object = None) -> Any:
        """Without a leader, a replica may respond from stale state."""
        info = self._request(op, f"$JS.API.STREAM.INFO.{stream}", body)
        if len(self._nodes) > 1 and not info["cluster"].get("leader"):
            raise RuntimeError(f"{stream} has no leader")
        return info

    def add(self, op: schism.Op) -> Any:
        stream = STREAMS[op.value % len(STREAMS)]
        op.served_by(group=stream)
        self._request(op, f"{stream}.{urllib.parse.quote(op.key)}.{op.value}")
        return op.value

    def final_read(self, op: schism.Op) -> list[int]:
        elements: list[int] = []
        for stream in STREAMS:
            info = self._info(op, stream, {"subjects_filter": f"{stream}.{urllib.parse.quote(op.key)}.*"})
            subjects = info["state"].get("subjects", {})
            if info.get("total", 0) > len(subjects):
                raise RuntimeError(f"{stream} does not fit in one reply")
            elements.extend(int(subject.split(".")[-1]) for subject in subjects)
        return elements

    def _is_ready(self, op: schism.Op) -> bool:
        while op.node == "n1" and self._uncreated:
            stream = self._uncreated[-1]
            config = {"name": stream, "subjects": [f"{stream}.>"], "num_replicas": min(len(self._nodes), 3)}
            self._request(op, f"$JS.API.STREAM.CREATE.{stream}", config)
            self._uncreated.pop()
        clusters = (self._info(op, stream).get("cluster", {}) for stream in STREAMS)
        replicas = (replica for cluster in clusters for replica in cluster.get("replicas", []))
        return all(replica["current"] for replica in replicas if replica["name"] == op.node)

    def status(self, op: schism.Op) -> dict[str, Any]:
        """The monitoring port gives this server's own view; the JetStream API would forward to the leader."""
        ready = not op.value or self._is_ready(op)
        url = f"http://{self._nodes[op.node][0]}:8222/jsz?accounts=true&streams=true"
        with urllib.request.urlopen(url, timeout=op.timeout) as response:
            accounts = json.load(response).get("account_details", [])
        streams = (stream for account in accounts for stream in account.get("stream_detail", []))
        groups = {stream["name"]: {"leader": self._leader(op, stream.get("cluster", {}))} for stream in streams}
        return {"ready": ready, "groups": groups}

    def _leader(self, op: schism.Op, cluster: dict[str, Any]) -> Any:
        """A server names itself for a stream without a Raft group, also while that group is still starting."""
        if len(self._nodes) == 1:
            return op.node
        return cluster.get("leader") if cluster.get("replicas") else None


schism.serve(Client)
