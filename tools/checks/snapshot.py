"""A copy of the sources and of the build, which editing and rebuilding do not change.

Test programs contain the absolute paths of their sources and of schism. A piece therefore runs in a mount namespace,
in which the copy is at the path of the working tree. The rest of target/ is the same inside and outside.
"""

import fcntl
import os
import shutil
from pathlib import Path

from ledger import Result
from sources import Code, identify, working_files

HOME = Path("target/checks")
SOURCES = HOME / "sources"
BUILD = HOME / "debug"
# Has the target directories of the pieces that compile with other settings.
OTHER_BUILDS = HOME / "cargo"
TAKEN = HOME / "taken"
LIVE_BUILD = Path("target/debug")
MOUNT = f"""
mount --bind target {SOURCES}/target
mount --bind {BUILD} {SOURCES}/{LIVE_BUILD}
mount --rbind {SOURCES} "$PWD"
cd "$PWD"
exec "$@"
"""


def results_dir(result: Result) -> Path:
    """Has the log and the results of a run of a piece. A later run leaves them, because the failure may be rare."""
    return HOME / "results" / result.piece / result.started.replace(":", "")


def files_below(directory: Path, skipped: str) -> list[str]:
    """The relative paths of the files and links, except in directories with the name `skipped`."""
    paths = []
    for parent, directories, files in os.walk(directory):
        if skipped in directories:
            directories.remove(skipped)
        links = [name for name in directories if os.path.islink(os.path.join(parent, name))]
        paths += [os.path.relpath(os.path.join(parent, name), directory) for name in files + links]
    return paths


def signature(path: Path) -> tuple[int, int, int]:
    status = path.lstat()
    return status.st_size, status.st_mtime_ns, status.st_mode


def mirror(source: Path, paths: list[str], copy: Path, kept: str) -> None:
    """Makes `copy` have these files, and no others outside `kept`. Their times are copied too, because Cargo compares them."""
    wanted = set(paths)
    for path in files_below(copy, kept):
        if path not in wanted or signature(copy / path) != signature(source / path):
            (copy / path).unlink()
    for parent, _directories, _files in os.walk(copy, topdown=False):
        if not os.listdir(parent):
            os.rmdir(parent)
    for path in paths:
        if not os.path.lexists(copy / path):
            (copy / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source / path, copy / path, follow_symlinks=False)


def backdate_other_builds() -> None:
    """Dates these builds as their sources. Otherwise Cargo would miss an edit that was made before they started."""
    if TAKEN.exists():
        taken = TAKEN.stat().st_mtime_ns
        for file in OTHER_BUILDS.glob("**/.fingerprint/*/dep-*"):
            if file.stat().st_mtime_ns > taken:
                os.utime(file, ns=(taken, taken))
    TAKEN.touch()


def take() -> Code:
    """Copies the build before the sources, so that Cargo rebuilds in the copy whatever was edited in between."""
    LIVE_BUILD.mkdir(parents=True, exist_ok=True)
    with open(LIVE_BUILD / ".cargo-lock", "a") as cargo_lock:
        fcntl.flock(cargo_lock, fcntl.LOCK_EX)
        mirror(LIVE_BUILD, files_below(LIVE_BUILD, "incremental"), BUILD, kept="incremental")
    backdate_other_builds()
    paths = working_files()
    mirror(Path("."), paths, SOURCES, kept="target")
    (SOURCES / "target").mkdir(exist_ok=True)
    return identify(SOURCES, paths)


def inside(command: list[str]) -> list[str]:
    """A command line that runs `command` in the copy."""
    if os.geteuid() == 0:
        return ["unshare", "--mount", "sh", "-ec", MOUNT, "mount", *command]
    without_privileges = ["setpriv", "--ambient-caps=-all", "--inh-caps=-all", *command]
    return ["unshare", "--map-current-user", "--keep-caps", "--mount", "sh", "-ec", MOUNT, "mount", *without_privileges]
