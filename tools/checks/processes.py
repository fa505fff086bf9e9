"""Runs a command, and leaves none of its processes behind."""

import contextlib
import ctypes
import os
import signal
import subprocess
import time
from pathlib import Path
from types import FrameType
from typing import IO

PR_SET_CHILD_SUBREAPER = 36
STOP_SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
# schism heals its faults and removes its containers before it exits.
GRACE_SECONDS = 30
TIMED_OUT = 124


def take_charge() -> None:
    """Adopts orphans, so that a daemon stays a descendant, and turns the signals that stop us into an exception."""

    def stop(number: int, _frame: FrameType | None) -> None:
        raise SystemExit(128 + number)

    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    for number in STOP_SIGNALS:
        is_under_nohup = number == signal.SIGHUP and signal.getsignal(number) == signal.SIG_IGN
        if not is_under_nohup:
            signal.signal(number, stop)


def with_time_limit(command: list[str], seconds: int) -> list[str]:
    """`timeout` passes a signal on to all of the command, and gets one if this process is killed."""
    return ["setpriv", "--pdeathsig", "TERM", "timeout", f"--kill-after={GRACE_SECONDS}", str(seconds), *command]


def descendants() -> list[int]:
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            _state, parent, *_ = Path("/proc", name, "stat").read_bytes().rpartition(b")")[2].split()
            children.setdefault(int(parent), []).append(int(name))
    found = list(children.get(os.getpid(), []))
    for pid in found:
        found += children.get(pid, [])
    return found


def have_all_exited() -> bool:
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return True
    return False


def wait_for_group(group: int) -> None:
    """Asks a process group to end, and lets it stop the processes that it started elsewhere."""
    deadline = time.monotonic() + GRACE_SECONDS
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGTERM)
        while not have_all_exited() and time.monotonic() < deadline:
            os.killpg(group, 0)
            time.sleep(0.05)


def end_descendants() -> None:
    for number in (signal.SIGTERM, signal.SIGKILL):
        deadline = time.monotonic() + GRACE_SECONDS
        signalled: set[int] = set()
        while not have_all_exited() and time.monotonic() < deadline:
            for pid in set(descendants()) - signalled:
                signalled.add(pid)
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.kill(pid, number)
            time.sleep(0.05)


def run(command: list[str], variables: dict[str, str], log: IO[str] | None) -> int:
    """Returns the exit code. Without a log, the output goes to ours."""
    process = subprocess.Popen(
        command, env=os.environ | variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
    )
    try:
        return process.wait()
    finally:
        # A second Ctrl-C must not interrupt the cleanup.
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        wait_for_group(process.pid)
        end_descendants()
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
