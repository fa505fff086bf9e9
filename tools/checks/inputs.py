"""Hashes the files on which a piece depends. Commits play no part, so a result survives a rebase."""

import fnmatch
import hashlib
import os
import re
import subprocess
from pathlib import Path

from ledger import LEDGER
from table import FileSet, Piece

OUTSIDE = "../"


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], text=True)


def working_files() -> list[str]:
    """The files of the working tree that Git does not ignore, whether committed or not."""
    listed = git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    return sorted({path for path in listed if os.path.isfile(path) or os.path.islink(path)})


def files_in(commit: str) -> dict[str, str]:
    """The mode and object id of each file of a commit."""
    files = {}
    for line in git("ls-tree", "-rz", commit).split("\0")[:-1]:
        mode, _kind, object_id, path = line.split(maxsplit=3)
        files[path] = f"{mode} {object_id}"
    return files


def identify(path: Path) -> str:
    """The mode and object id that Git would give to a file."""
    if path.is_symlink():
        mode, content = "120000", os.fsencode(os.readlink(path))
    else:
        mode, content = "100755" if path.stat().st_mode & 0o100 else "100644", path.read_bytes()
    return f"{mode} {hashlib.sha1(b'blob %d%b%b' % (len(content), bytes(1), content)).hexdigest()}"


def select(file_set: FileSet, paths: list[str]) -> list[str]:
    """A pattern matches a file, or a directory with all that is below it. `*` also matches a slash."""

    def any_of(patterns: list[str]) -> re.Pattern[str]:
        expressions = [fnmatch.translate(f"{pattern.rstrip('/')}/*") for pattern in patterns]
        return re.compile("|".join(expressions) or "(?!)")

    included = any_of([pattern for pattern in file_set if not pattern.startswith("!")])
    excluded = any_of([pattern[1:] for pattern in file_set if pattern.startswith("!")] + [str(LEDGER)])
    return [path for path in paths if included.match(f"{path}/") and not excluded.match(f"{path}/")]


def outside_files(name: str) -> list[str]:
    """The files at or below a path outside the repository."""
    found = [Path(name), *Path(name).rglob("*")]
    return sorted(str(path) for path in found if path.is_file() and "__pycache__" not in path.parts)


class Inputs:
    """The files of the working tree, or of a copy of it in `directory`."""

    def __init__(self, directory: Path, paths: list[str]) -> None:
        self.commit = git("rev-parse", "HEAD").strip()
        self.files = {path: identify(directory / path) for path in paths}
        self.hashes: dict[FileSet, str] = {}
        committed = files_in(self.commit)
        self.uncommitted = [path for path in committed | self.files if committed.get(path) != self.files.get(path)]

    def hash_of_set(self, file_set: FileSet) -> str:
        if file_set not in self.hashes:
            if file_set[0].startswith(OUTSIDE):
                files = {path: identify(Path(path)) for name in file_set for path in outside_files(name)}
            else:
                files = {path: self.files[path] for path in select(file_set, list(self.files))}
            if not files:
                raise SystemExit(f"no file matches the input {', '.join(file_set)}; correct it in tests/checks.toml")
            self.hashes[file_set] = hashlib.sha256(repr(files).encode()).hexdigest()
        return self.hashes[file_set]

    def hash_of(self, piece: Piece, *more: str) -> str:
        parts = [piece.definition_hash(), *map(self.hash_of_set, piece.inputs), *more]
        return hashlib.sha256(" ".join(parts).encode()).hexdigest()[:16]

    def commit_of(self, piece: Piece) -> str:
        """The commit, marked if it does not have the piece's inputs as they are here."""
        is_edited = any(select(file_set, self.uncommitted) for file_set in piece.inputs)
        return self.commit[:10] + ("+uncommitted" if is_edited else "")
