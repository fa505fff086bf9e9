"""A register with compare-and-set."""

from typing import Any

import schism


def step(state: object, f: str, value: Any) -> tuple[object, object] | None:
    if f == "read":
        return state, state
    if f == "write":
        return value, value
    return (value[1], value) if state == value[0] else None


schism.model(None, step)
