"""Registers in Redis. It sends all requests that have arrived as one pipeline, and exits on any error."""

import json
import os
import socket
from typing import Any, BinaryIO

CAS = "\"if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('set', KEYS[1], ARGV[2]) return 1\""


def command(op: dict[str, Any]) -> str:
    if op["f"] == "read":
        return f"GET {op['key']}\r\n"
    if op["f"] == "write":
        return f"SET {op['key']} {op['value']}\r\n"
    if op["f"] == "cas":
        return f"EVAL {CAS} 1 {op['key']} {op['value'][0]} {op['value'][1]}\r\n"
    return "PING\r\n"


def reply(op: dict[str, Any], answers: BinaryIO) -> str:
    line = answers.readline()
    if line[:1] not in (b"+", b":", b"$"):
        raise ConnectionError(line)
    if op["f"] == "cas" and line == b":0\r\n":
        return f'{{"x":"fail","id":{op["id"]},"error":"mismatch"}}\n'
    if op["f"] == "read":
        value = "null" if line == b"$-1\r\n" else str(int(answers.readline()))
    else:
        value = '{"leader":"n1"}' if op["f"] == "status" else str(op["value"])
    return f'{{"x":"ok","id":{op["id"]},"value":{value}}}\n'


def main() -> None:
    socket_fd = os.environ.get("SCHISM_CLIENT_FD")
    requests, replies = int(socket_fd or 0), os.fdopen(int(socket_fd or 1), "wb", buffering=0)
    address, redis, answers, rest = ("", 0), None, None, b""
    while chunk := os.read(requests, 1 << 16):
        *lines, rest = (rest + chunk).split(b"\n")
        messages = json.loads(b"[" + b",".join(lines) + b"]")
        if messages and messages[0]["x"] == "hello":
            host, port = messages[0]["nodes"][0]["addr"].split(":")
            address = (host, int(port))
            replies.write(b'{"x":"hello","client":"pipeline","can":["read","write","cas","status"],"max_in_flight":1000}\n')
        ops = [message for message in messages if message["x"] == "invoke"]
        if redis is None or answers is None:
            try:
                redis = socket.create_connection(address)
            except OSError:
                replies.write("".join(f'{{"x":"fail","id":{op["id"]},"error":"unreachable"}}\n' for op in ops).encode())
                continue
            redis.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            answers = redis.makefile("rb")
        redis.sendall("".join(map(command, ops)).encode())
        replies.write("".join(reply(op, answers) for op in ops).encode())


main()
