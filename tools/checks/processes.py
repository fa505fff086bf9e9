"""Runs commands, each below a supervising process that leaves none of its processes behind."""

import contextlib
import ctypes
import os
import signal
import subprocess
import time
import traceback
from dataclasses import dataclass
from pathlib import Path
from types import FrameType
from typing import IO, NoReturn

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
STOP_SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
# schism heals its faults and removes its containers before it exits.
GRACE_SECONDS = 30
TIMED_OUT = 124


@dataclass
class Exit:
    supervisor: int
    code: int


def raise_on_stop_signals() -> None:
    def exit_now(number: int, _frame: FrameType | None) -> None:
        raise SystemExit(128 + number)

    for number in STOP_SIGNALS:
        is_under_nohup = number == signal.SIGHUP and signal.getsignal(number) == signal.SIG_IGN
        if not is_under_nohup:
            signal.signal(number, exit_now)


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


def wait_for_group(leader: subprocess.Popen[bytes]) -> None:
    """Asks a process group to end, and lets it stop the processes that it started elsewhere."""
    deadline = time.monotonic() + GRACE_SECONDS
    with contextlib.suppress(ProcessLookupError):
        if leader.returncode is None:
            # `timeout` passes the signal on to the group, and a second one would interrupt the cleanup.
            os.kill(leader.pid, signal.SIGTERM)
        else:
            os.killpg(leader.pid, signal.SIGTERM)
        while not have_all_exited() and time.monotonic() < deadline:
            os.killpg(leader.pid, 0)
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


def wait_and_reap_orphans(process: subprocess.Popen[bytes]) -> int:
    """An adopted process that nobody waits for stays a zombie, which a check would take for a running process."""
    while True:
        pid, status = os.wait()
        if pid == process.pid:
            process.returncode = os.waitstatus_to_exitcode(status)
            return process.returncode


def run_and_clean_up(command: list[str], variables: dict[str, str], log: IO[str] | None) -> int:
    process = subprocess.Popen(
        command, env=os.environ | variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
    )
    try:
        return wait_and_reap_orphans(process)
    finally:
        # A second Ctrl-C must not interrupt the cleanup.
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        wait_for_group(process)
        end_descendants()


def supervise(command: list[str], variables: dict[str, str], log: IO[str] | None) -> NoReturn:
    """The forked process. It adopts orphans, so that a daemon stays its descendant, and stops if its parent is killed."""
    code = 1
    try:
        os.setsid()
        libc = ctypes.CDLL(None)
        libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
        code = run_and_clean_up(command, variables, log)
    except SystemExit as stopped:
        code = int(stopped.code or 1)
    except Exception:  # noqa: BLE001 - the forked process must not return
        traceback.print_exc()
    finally:
        # A negative code is the signal that ended the command.
        os._exit(code if code >= 0 else 128 - code)


def start(command: list[str], variables: dict[str, str], log: IO[str] | None) -> int:
    """Returns the pid of the supervisor. Without a log, the output goes to ours."""
    return os.fork() or supervise(command, variables, log)


def wait(supervisor: int = -1) -> Exit:
    """Waits for this supervisor, or for any."""
    pid, status = os.waitpid(supervisor, 0)
    return Exit(pid, os.waitstatus_to_exitcode(status))


def stop(supervisors: list[int]) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    for pid in supervisors:
        os.kill(pid, signal.SIGTERM)
    for pid in supervisors:
        wait(pid)


def run(command: list[str], variables: dict[str, str], log: IO[str] | None) -> int:
    """Returns the exit code."""
    supervisor = start(command, variables, log)
    try:
        return wait(supervisor).code
    except SystemExit:
        stop([supervisor])
        raise
