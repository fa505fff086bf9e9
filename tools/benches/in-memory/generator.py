"""Each thread reads a register, and writes a greater value."""

import random
from collections.abc import Generator

import schism


def thread(number: int) -> Generator[object, schism.Completion, None]:
    while True:
        key = random.randrange(50)
        read = yield schism.call("read", key=key)
        yield schism.call("write", ((read.value or 0) // 100 + 1) * 100 + number, key=key)


schism.generator(thread)
