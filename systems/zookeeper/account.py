"""Prints each change of a node, from the transaction logs below the current directory.

A log names a session, and not its client. schism finds the writer by the zxid, which is also in the reply.
"""

import io
import json
import struct
import time
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

FILE_HEADER_BYTES = 16
CREATE, DELETE, SET_DATA, MULTI, CREATE_WITH_STAT, CREATE_CONTAINER, CREATE_WITH_TTL = 1, 2, 5, 14, 15, 19, 21

values: dict[str, dict[str, str]] = {}
ephemeral: set[str] = set()


def say(**line: Any) -> None:
    print(json.dumps(line), flush=True)


def integer(record: io.BytesIO) -> int:
    return int.from_bytes(record.read(4), "big", signed=True)


def buffer(record: io.BytesIO) -> bytes:
    return record.read(max(integer(record), 0))


def changes(kind: int, record: io.BytesIO) -> Iterator[dict[str, Any]]:
    if kind == MULTI:
        for _ in range(integer(record)):
            yield from changes(integer(record), io.BytesIO(buffer(record)))
    elif kind in (CREATE, CREATE_WITH_STAT, CREATE_CONTAINER, CREATE_WITH_TTL, SET_DATA, DELETE):
        path = buffer(record).decode("latin-1")
        verb = {SET_DATA: "setData", DELETE: "delete"}.get(kind, "create")
        old = values.pop(path, {})
        if kind != DELETE:
            values[path] = {"value": buffer(record).decode("latin-1")}
        if kind in (CREATE, CREATE_WITH_STAT):
            # Each entry of the ACL has permissions, a scheme and an id.
            for _ in range(integer(record)):
                integer(record), buffer(record), buffer(record)
            (ephemeral.add if record.read(1) == b"\1" else ephemeral.discard)(path)
        yield {"verb": verb, "path": path, "row": path, "old": None if verb == "create" else old, "new": values.get(path), "expires": path in ephemeral}


def print_from(path: Path, offset: int) -> int:
    """Returns the offset after the last whole record. The rest of a log is preallocated zeros."""
    with path.open("rb") as log:
        log.seek(offset)
        while len(head := log.read(12)) == 12:
            checksum, length = struct.unpack(">QI", head)
            record = log.read(length + 1)[:length]
            if not length or zlib.adler32(record) != checksum:
                break
            _, _, zxid, _, kind = struct.unpack_from(">qiqqi", record)
            for index, change in enumerate(changes(kind, io.BytesIO(record[32:]))):
                say(id=f"{zxid} {index}", position=zxid, time=time.time(), **change)
            offset = log.tell()
    return offset


offsets: dict[Path, int] = {}
say(ready=True)
while True:
    try:
        for found in sorted(Path().glob("**/version-2/log.*"), key=lambda path: int(path.suffix[1:], 16)):
            offsets[found] = print_from(found, offsets.get(found, FILE_HEADER_BYTES))
    except OSError as error:
        say(error=repr(error))
    time.sleep(0.05)
