"""A table workload as a generator. Arguments: its number of keys, its write, and any read."""

import itertools
import random
import sys
from collections.abc import Generator
from typing import Any

import schism

keys, write, *reads = sys.argv[1:]
values = itertools.count(1)


def thread(_: int) -> Generator[Any, Any, None]:
    while True:
        f = random.choice([write, *reads])
        key = random.randrange(int(keys)) if int(keys) else None
        yield schism.call(f, next(values) if f == write else None, key=key)


schism.generator(thread)
