"""Each thread takes a permit, keeps it for a while, and returns it."""

import itertools
import random
from collections.abc import Generator

import schism

owners = itertools.count()


def thread(number: int) -> Generator[object, schism.Completion, None]:
    while True:
        owner = f"owner-{next(owners)}"
        acquired = yield schism.call("acquire", owner)
        if acquired.type == "fail":
            continue
        yield schism.wait(random.uniform(0, 0.3))
        # An acquire with an unknown outcome may have taken a permit too.
        while not (released := (yield schism.call("release", owner))).ok and released.error != "not-held":
            pass


schism.generator(thread)
