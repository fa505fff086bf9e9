"""Reads tests/checks.toml, whose first lines describe its keys, and splits its checks into pieces."""

import os
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

TABLE = Path("tests/checks.toml")
PIECE_SECONDS_MAX = 600
# From the least to the most.
BUILDS = ["nothing", "programs", "tests"]
REQUIRED_KEYS = {"name", "command", "seconds"}
OPTIONAL_KEYS = {"shards", "each", "needs", "build", "seed", "campaign", "limits", "after", "cores"}
# The key of the table that lists the steps of the release set, and the name that selects them.
RELEASE = "release"


def step_of(name: str) -> str:
    return name.split("/")[0]


@dataclass(frozen=True)
class Piece:
    """The part of a check that runs, and is recorded, at once."""

    name: str
    check: str
    command: str
    variables: dict[str, str]
    # The command that tests each prerequisite, by its name.
    needs: dict[str, str]
    build: str
    seconds: int
    # None if it needs the whole host.
    cores: float | None
    # None in a campaign.
    seed: int | None
    limits: dict[str, float]
    after: str | None
    is_in_release_set: bool

    def is_named(self, name: str) -> bool:
        """Whether this is the name of the piece, of its check, of its step or of the release set that has it."""
        if name == RELEASE:
            return self.is_in_release_set
        return f"{self.name}/".startswith(f"{name}/")

    @property
    def step(self) -> str:
        return step_of(self.name)

    @property
    def share_of_host(self) -> float:
        return min(1, self.cores / len(os.sched_getaffinity(0))) if self.cores else 1


def variables_by_piece(check: dict[str, Any]) -> dict[str, dict[str, str]]:
    name = check["name"]
    if "shards" in check:
        count = check["shards"]
        return {f"{name}/{number}": {"shard": f"{number}/{count}"} for number in range(1, count + 1)}
    if "each" in check:
        return {f"{name}/{item}": {"item": item} for item in check["each"]}
    return {name: {}}


def find_mistake(check: dict[str, Any], table: dict[str, Any]) -> str | None:
    if missing := REQUIRED_KEYS - check.keys():
        return f"add the key `{min(missing)}`"
    if unknown := check.keys() - REQUIRED_KEYS - OPTIONAL_KEYS:
        return f"unknown key `{min(unknown)}`; choose from {', '.join(sorted(OPTIONAL_KEYS))}"
    if unknown := set(check.get("needs", [])) - table.get("needs", {}).keys():
        return f"add `{min(unknown)}` to [needs]"
    if check["seconds"] > PIECE_SECONDS_MAX:
        return f"split it into pieces of at most {PIECE_SECONDS_MAX} seconds"
    if check.get("cores", 1) <= 0:
        return "`cores` must be above 0"
    if check.get("build", "programs") not in BUILDS:
        return f"`build` must be one of {', '.join(BUILDS)}"
    for one, other in [("shards", "each"), ("seed", "campaign")]:
        if one in check and other in check:
            return f"remove `{one}` or `{other}`"
    if not variables_by_piece(check):
        return "it has no piece"
    if "after" in check and not any(other.get("name") == check["after"] for other in table["check"]):
        return "`after` must name a check"
    return None


def load() -> list[Piece]:
    """The pieces of all checks, in the order of the table."""
    try:
        table = tomllib.loads(TABLE.read_text())
    except tomllib.TOMLDecodeError as error:
        sys.exit(f"{TABLE}: {error}")
    pieces: dict[str, Piece] = {}
    for check in table["check"]:
        if mistake := find_mistake(check, table):
            sys.exit(f"{TABLE}: the check {check.get('name', 'without a name')}: {mistake}")
        for name, variables in variables_by_piece(check).items():
            if name in pieces:
                sys.exit(f"{TABLE}: two pieces have the name {name}")
            pieces[name] = Piece(
                name=name,
                check=check["name"],
                command=check["command"],
                variables=variables,
                needs={need: table["needs"][need] for need in check.get("needs", [])},
                build=check.get("build", "programs"),
                seconds=check["seconds"],
                cores=check.get("cores"),
                seed=None if check.get("campaign") else check.get("seed", table["seed"]),
                limits=check.get("limits", {}),
                after=check.get("after"),
                is_in_release_set=step_of(name) in table[RELEASE],
            )
    if unknown := set(table[RELEASE]) - {piece.step for piece in pieces.values()}:
        sys.exit(f"{TABLE}: `{RELEASE}` lists {min(unknown)}, which is no step")
    return list(pieces.values())
