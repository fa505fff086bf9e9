"""Identifies the code on which a piece runs. It hashes files and not commits, so that a result survives a rebase."""

import hashlib
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

from ledger import LEDGER

# These report the results of the checks, so they are written after the checks have run.
REPORTS = (str(LEDGER), "CHANGELOG.md", "README.md", "docs/evidence/")


@dataclass(frozen=True)
class Code:
    hash: str
    # For readers of the ledger. It ends in `+uncommitted` if the code differs from that commit.
    commit: str


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], text=True)


def working_files() -> list[str]:
    """The files of the working tree that Git does not ignore, whether committed or not."""
    listed = git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    return sorted({path for path in listed if os.path.isfile(path) or os.path.islink(path)})


def describe_file(path: Path) -> str:
    """What Git would record of a file: a link's target, or its content and whether it is executable."""
    if path.is_symlink():
        return f"link {os.readlink(path)}"
    kind = "executable" if path.stat().st_mode & 0o100 else "file"
    return f"{kind} {hashlib.sha256(path.read_bytes()).hexdigest()}"


def identify(directory: Path, paths: list[str]) -> Code:
    """The code in these files of the working tree, or of a copy of it in `directory`."""
    files = {path: describe_file(directory / path) for path in paths if not path.startswith(REPORTS)}
    commit = git("rev-parse", "HEAD")[:10]
    if git("status", "--porcelain", "--", *(f":!{path}" for path in REPORTS)):
        commit += "+uncommitted"
    return Code(hashlib.sha256(repr(files).encode()).hexdigest()[:16], commit)
