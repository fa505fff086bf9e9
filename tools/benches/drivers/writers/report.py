"""The pace and the output format that the Python writers share. ../README.md describes the format."""

import itertools
import os
import sys
import threading
import time
from collections.abc import Callable

WRITER_COUNT = 6
PAUSE_S = 0.15

Write = Callable[[str], object]


def record(outcome: str, value: str, detail: str = "") -> None:
    # One system call for each line keeps the lines of different threads apart.
    os.write(sys.stdout.fileno(), f"{outcome} {time.time_ns() // 1_000_000} {value} {detail}\n".encode())


def write_forever(writer: int, write: Write) -> None:
    for sequence in itertools.count():
        value = f"{writer}-{sequence}"
        try:
            write(value)
        except Exception as error:  # noqa: BLE001 - every error is a result
            record("error", value, repr(error))
        else:
            record("ok", value)
        time.sleep(PAUSE_S)


def run_writers(new_writer: Callable[[list[str]], Write], hosts: list[str]) -> None:
    """Each writer lists the hosts from a different start, because these drivers try them in order."""
    threads = []
    for writer in range(WRITER_COUNT):
        first = writer % len(hosts)
        thread = threading.Thread(target=write_forever, args=(writer, new_writer(hosts[first:] + hosts[:first])))
        thread.start()
        threads.append(thread)
        time.sleep(PAUSE_S / WRITER_COUNT)
    for thread in threads:
        thread.join()
