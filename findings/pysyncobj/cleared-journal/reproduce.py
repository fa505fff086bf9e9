#!/usr/bin/env python3
"""Stops a PySyncObj server between its snapshot and the trimming of its journal.

Exits with 1 if a restart loses acknowledged commands. Needs `pip install pysyncobj==0.3.17`.
"""

import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf
from pysyncobj.batteries import ReplList
from pysyncobj.node import Node
from pysyncobj.transport import Transport


def start(data: Path) -> tuple[SyncObj, ReplList]:
    """Starts a cluster of one server, and waits until it leads."""
    conf = SyncObjConf(journalFile=f"{data}/journal", fullDumpFile=f"{data}/snapshot", autoTick=False)
    values = ReplList()
    server = SyncObj(Node("a"), [], conf, consumers=[values], transport=Transport(None, None, []))
    while server.getStatus()["leader"] is None:
        server.doTick(0.01)
    for _ in range(3):
        server.doTick(0.01)
    return server, values


def append(server: SyncObj, values: ReplList, value: int) -> None:
    """Returns when the command is acknowledged."""
    errors: list[int] = []
    values.append(value, callback=lambda _, error: errors.append(error))
    while not errors:
        server.doTick(0.01)
    assert errors == [FAIL_REASON.SUCCESS]


def main() -> int:
    with tempfile.TemporaryDirectory() as directory:
        data, crashed = Path(directory, "data"), Path(directory, "crashed")
        data.mkdir()
        server, values = start(data)
        for value in range(5):
            append(server, values, value)
        # The child that writes the snapshot blocks on this pipe, as it would on a slow disk.
        os.mkfifo(data / "snapshot.tmp")
        server.forceLogCompaction()
        server.doTick(0)
        for value in range(5, 8):
            append(server, values, value)
        # These are the files that a crash leaves if the child has finished, and the server has not noticed yet.
        crashed.mkdir()
        (crashed / "snapshot").write_bytes((data / "snapshot.tmp").read_bytes())
        time.sleep(0.2)
        shutil.copy(data / "journal", crashed)
        if (data / "journal.meta").exists():
            shutil.copy(data / "journal.meta", crashed)
        _, recovered = start(crashed)
        print(f"acknowledged: {values.rawData()}\nafter the restart: {recovered.rawData()}")
        return int(recovered.rawData() != values.rawData())


if __name__ == "__main__":
    sys.exit(main())
