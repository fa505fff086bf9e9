"""Client programs as child processes, and mock servers on loopback. tests/cli/systems.rs runs these tests."""

from __future__ import annotations

import contextlib
import json
import os
import queue
import signal
import socketserver
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
SCHISM = os.environ.get("SCHISM", str(ROOT / "target/debug/schism"))
HANG_S = 60  # only a failing test waits this long
TTL = {"ttl_ms": 3000}

Reply = tuple[str, Any]
Routes = dict[str, tuple[int, Any]]


class Program:
    """A client program that has answered the hello."""

    def __init__(self, argv: list[str], addr: str, directory: Path, workload: str, **more: Any) -> None:
        env = {**os.environ, "PYTHONPATH": str(ROOT / "clients/python"), "PYTHONDONTWRITEBYTECODE": "1"}
        env.update(PASSWORD="password", TOKEN="token", no_proxy="*")
        self.log = directory / "client.log"
        with self.log.open("w") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=log, env=env, start_new_session=True)
        self._lines: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._id = 0
        threading.Thread(target=self._read, daemon=True).start()
        nodes = [{"id": "n1", "addr": addr}, {"id": "n2", "addr": addr}]
        more.setdefault("nodes", nodes)
        self._write(x="hello", protocol=1, system="test", workload=workload, seed=0, vault={"addr": addr}, **more)
        assert self.reply()[0] == "hello"

    def _read(self) -> None:
        assert self.process.stdout
        with self.process.stdout as lines:
            for line in lines:
                self._lines.put(line)
        self._lines.put(b"")

    def _write(self, **line: Any) -> None:
        assert self.process.stdin
        self.process.stdin.write(json.dumps(line).encode() + b"\n")
        self.process.stdin.flush()

    def send(self, f: str, value: Any = None, timeout_ms: int = 30_000, **more: Any) -> None:
        self._id += 1
        more = {"process": 0, "key": "L", **more}
        self._write(x="invoke", id=self._id, f=f, value=value, timeout_ms=timeout_ms, **more)

    def reply(self) -> Reply:
        """The kind of the next line, with its value or its error code."""
        line = self._lines.get(timeout=HANG_S)
        assert line, self.log.read_text()
        self.last = reply = json.loads(line)
        return reply["x"], reply["error"].split(":")[0] if "error" in reply else reply.get("value")

    def ask(self, f: str, value: Any = None, timeout_ms: int = 30_000, **more: Any) -> Reply:
        self.send(f, value, timeout_ms, **more)
        return self.reply()

    def signal(self, number: int) -> None:
        os.killpg(self.process.pid, number)

    def close(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self.signal(signal.SIGKILL)
        self.process.wait()
        assert self.process.stdin
        self.process.stdin.close()


class Case(unittest.TestCase):
    """Everything that these methods start ends with the test."""

    def directory(self) -> Path:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        return Path(directory.name)

    def start(self, argv: list[str], addr: str = "127.0.0.1:0", workload: str = "lock", **more: Any) -> Program:
        program = Program(argv, addr, self.directory(), workload, **more)
        self.addCleanup(program.close)
        return program

    def shipped(self, folder: str, addr: str, *args: str) -> Program:
        return self.start([sys.executable, str(ROOT / folder / "client.py"), *args], addr)

    def serve(
        self,
        handler: type[socketserver.BaseRequestHandler],
        tls: ssl.SSLContext | None = None,
        address: tuple[str, int] = ("127.0.0.1", 0),
    ) -> str:
        self.server = server = socketserver.ThreadingTCPServer(address, handler)
        server.daemon_threads = True
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"{address[0]}:{server.server_address[1]}"

    def serve_http(
        self, routes: Routes, on_request: Callable[[str, bytes], None] | None = None, tls: ssl.SSLContext | None = None
    ) -> str:
        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                if on_request:
                    on_request(self.path, request)
                status, answer = routes[self.path]
                body = json.dumps(answer)
                self.wfile.write(f"HTTP/1.0 {status} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

            do_GET = do_PUT = do_POST

        return self.serve(Handler, tls)

    def across_a_pause(self, argv: list[str], f: str, value: object) -> Reply:
        """The program is paused for longer than its timeout while it waits for the server."""
        asked, resumed = threading.Event(), threading.Event()

        def hold(_path: str, _body: bytes) -> None:
            asked.set()
            resumed.wait(HANG_S)

        program = self.start(argv, self.serve_http({"/kv/put": (200, {}), "/put": (200, {"seq": 9})}, hold))
        program.send(f, value, timeout_ms=3000)
        self.assertTrue(asked.wait(HANG_S))
        program.signal(signal.SIGSTOP)
        time.sleep(3.6)
        program.signal(signal.SIGCONT)
        time.sleep(0.1)  # lets an expired timer win the race
        resumed.set()
        return program.reply()
