"""What every client package must do. Each is installed with its language's tool, outside the checkout."""

import json
import os
import shutil
import socket
import socketserver
import struct
import subprocess
import tempfile
import time
from pathlib import Path

from support import HANG_S, ROOT, SCHISM, Case, Program

CLIENTS = ROOT / "clients"


class Module(Case):
    # A script that installs ./package, and builds the probe and the scaffold's client against it.
    install: str
    # The commands of those two programs; `{}` is their directory.
    probe_line: str
    client_line: str

    @classmethod
    def setUpClass(cls) -> None:
        directory = tempfile.TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        cls.root, cls.language = Path(directory.name), cls.__name__.lower()
        shutil.copytree(CLIENTS / cls.language, cls.root / "package")
        for source in *CLIENTS.glob("tests/fixtures/*.*"), *CLIENTS.glob("scaffold/?lient.*"):
            shutil.copy(source, cls.root)
        subprocess.run(["sh", "-ec", cls.install], cwd=cls.root, check=True)
        cls.command, cls.client = (line.replace("{}", directory.name).split() for line in (cls.probe_line, cls.client_line))

    def schism(self, code: int, line: str) -> str:
        # Go keeps its compiled standard library in the user's cache.
        env = None if self.language == "go" else {**os.environ, "XDG_CACHE_HOME": str(self.root / "cache")}
        done = subprocess.run([SCHISM, *line.split()], cwd=self.root, env=env, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def test_the_scaffold_passes_client_test(self) -> None:
        if "schism install" in self.schism(0, f"init scaffold --client {self.language}"):
            self.schism(0, "install scaffold")
        self.assertIn("replica-state", self.schism(0, "client-test scaffold --workload register,lock"))

    def test_a_client_reaches_a_verdict_from_the_package(self) -> None:
        (self.root / "db").mkdir()
        (self.root / "db/system.toml").write_text(f"extends = 'conclave'\nclient = {json.dumps(' '.join(self.client))}")
        self.schism(0, "run --system db --nodes 1 --workload register --workload-param clients=1 --time-limit 5s")

    def test_a_pause_does_not_count(self) -> None:
        self.assertEqual(self.across_a_pause(self.client, "write", 7), ("ok", 7))

    def test_network_errors_have_their_codes_and_leave_a_write_unknown(self) -> None:
        class Silent(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                self.rfile.read()

        class Reset(socketserver.BaseRequestHandler):
            def handle(self) -> None:
                self.request.recv(1)
                self.request.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                self.request.close()

        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            # The probe waits for a sixtieth of its timeout.
            for address, timeout_ms, code in (
                (f"127.0.0.1:{closed.getsockname()[1]}", 600_000, "unreachable"),
                (self.serve(Reset), 600_000, "connection-lost"),
                (self.serve(Silent), 12_000, "timeout"),
            ):
                program = self.start([*self.command, "unused"], address)
                self.assertEqual([program.ask(f, None, timeout_ms) for f in ("read", "add")], [("fail", code), ("info", code)])

    def test_a_reply_keeps_its_value_and_names_its_server(self) -> None:
        program, value = self.probe(), [2**63 - 1, -1.5, {"é\n": '"12345678901234567890\\'}, None]
        self.assertEqual(program.ask("echo", value), ("ok", value))
        self.assertEqual((program.last["node"], program.last["group"]), ("n2", "s1"))

    def probe(self, *options: str) -> Program:
        self.unblocked = self.directory() / "unblocked"
        return self.start([*self.command, str(self.unblocked), *options])

    def test_options_are_declared(self) -> None:
        self.assertNotIn("renews", self.probe().last)
        hello = self.probe("renews", "owner").last
        self.assertEqual((hello["renews"], hello["release"]), ("background", "checks-owner"))

    def test_the_client_sees_its_variant_and_how_long_to_wait(self) -> None:
        command = [*self.command, "unused", "variants", "waits"]
        for variant, value, expected in ("", None, ["a", 0]), ("b", {"wait_ms": 1500}, ["b", 1500]):
            program = self.start(command, params={"variant": variant})
            self.assertEqual((program.last["acquire"], program.last["variants"]), ("waits", ["a", "b"]))
            program.ask("acquire")
            self.assertEqual([program.ask("lose", value), program.reply()], [("event", None), ("ok", expected)])
        hello = json.dumps({"x": "hello", "protocol": 1, "nodes": [], "params": {"variant": "c"}})
        done = subprocess.run(command, input=hello + "\n", capture_output=True, text=True, timeout=HANG_S, check=False)
        self.assertEqual((done.returncode, done.stdout), (1, ""))
        self.assertRegex(done.stderr, "unknown variant .c.; choose one of .*a.*b")

    def test_a_signal_is_passed_on_once_between_the_grant_and_the_release(self) -> None:
        program = self.probe("signals")
        self.assertEqual((program.last["loss"], program.last["renews"]), ("signals", "background"))
        self.assertIn("renew", program.last["can"])
        self.assertEqual(program.ask("renew"), ("fail", "not-held"))
        self.assertEqual(program.ask("acquire"), ("ok", 1))
        self.assertEqual([program.ask("acquire", key="lost"), program.reply()], [("ok", 2), ("event", None)])
        self.assertEqual(program.ask("lose"), ("ok", ["", 0]))
        self.assertEqual([program.ask("renew", key=key) for key in ("lost", "L")], [("fail", "not-held"), ("ok", None)])
        self.assertEqual(program.ask("acquire"), ("ok", 3))
        self.assertEqual([program.ask("release", 3), program.reply()], [("event", 3), ("ok", None)])
        self.assertEqual([program.ask(f) for f in ("renew", "lose")], [("fail", "not-held"), ("ok", ["", 0])])

    def test_a_client_with_a_signal_can_poll_in_its_own_renew(self) -> None:
        program = self.probe("polls")
        self.assertEqual([program.ask(f) for f in ("acquire", "renew")], [("ok", 1), ("fail", "not-held")])

    def test_an_acquire_joins_the_pending_one_of_its_key(self) -> None:
        program = self.probe("waits", "signals")
        self.assertEqual(program.ask("generate"), ("ok", 1))
        for token in 7, 8:
            self.assertEqual(program.ask("acquire", {"token": token}, timeout_ms=1, key="late"), ("info", "timeout"))
        self.assertEqual(program.ask("acquire", timeout_ms=1), ("fail", "client-blocked"))
        program.send("acquire", {"token": 9}, key="late", process=6, thread=0)
        # Joining has no visible effect, so another worker's timeout gives it the time.
        self.assertEqual(program.ask("block", timeout_ms=100, process=1)[1], "timeout")
        self.unblocked.touch()
        self.assertEqual([program.reply(), program.ask("renew", key="late")], [("ok", {"token": 7}), ("ok", None)])
        program.ask("lose")
        self.assertEqual(program.last, {"x": "event", "f": "lost", "process": 6, "key": "late", "value": {"token": 7}})
        program.reply()

        # A grant that nobody waits for is released, and the next acquire is a call of its own.
        self.unblocked.unlink()
        self.assertEqual(program.ask("acquire", {"token": 10}, timeout_ms=1, key="late"), ("info", "timeout"))
        self.unblocked.touch()
        self.assertEqual((program.reply(), program.last["f"]), (("event", {"token": 10}), "released"))
        self.assertEqual(program.ask("acquire", {"token": 11}, key="late"), ("ok", {"token": 11}))

    def test_a_loss_is_reported_between_operations(self) -> None:
        program = self.probe()
        self.assertEqual(program.ask("watch", {"token": 3}, process=7, thread=1), ("ok", None))
        self.unblocked.touch()
        program.reply()
        self.assertEqual(program.last, {"x": "event", "f": "lost", "process": 7, "key": "L", "value": {"token": 3}})

    def test_the_client_sees_the_handshake_the_key_and_the_next_node(self) -> None:
        program = self.probe()
        self.assertEqual(program.ask("describe", key='"a"'), ("ok", ["lock", "127.0.0.1:0", '"a"', "n1"]))
        program.ask("get")
        self.assertEqual(program.ask("describe", key=4), ("ok", ["lock", "127.0.0.1:0", "4", "n2"]))
        self.assertEqual(program.last["node"], "n2")
        program.ask("generate")
        self.assertNotIn("node", program.last)

    def test_only_refusals_and_reads_fail_definitely(self) -> None:
        program = self.probe()
        self.assertEqual(program.ask("renew"), ("fail", "not-held"))
        self.assertEqual(program.ask("get"), ("fail", "unavailable"))
        self.assertEqual(program.ask("read-and-add"), ("info", "unknown"))
        self.assertEqual(program.ask("write"), ("fail", "unknown-function"))

    def test_the_workload_declares_what_is_a_read(self) -> None:
        program = self.start([*self.command, "unused"], params={"read_only_functions": ["read-and-add"]})
        self.assertEqual(program.ask("get"), ("info", "unknown"))
        self.assertEqual(program.ask("read-and-add"), ("fail", "unavailable"))

    def test_a_late_grant_is_released_if_the_library_would_renew_it(self) -> None:
        for grant in {"token": 7}, False:
            program = self.probe("renews")
            self.assertEqual(program.ask("generate"), ("ok", 1))
            self.assertEqual(program.ask("acquire", grant, timeout_ms=1, key="late"), ("info", "timeout"))
            self.unblocked.touch()
            if grant:
                self.assertEqual(program.reply(), ("event", grant))
            self.assertEqual(program.ask("acquire"), ("ok", 2))

    def blocked_after(self, f: str, *options: str) -> Program:
        program = self.probe(*options)
        self.assertEqual(program.ask(f), ("ok", 1))
        self.assertEqual(program.ask("block", timeout_ms=1), ("info", "timeout"))
        return program

    def test_a_blocked_client_is_kept_if_it_may_own_a_lock_or_on_request(self) -> None:
        for f, *options in ["acquire"], ["generate", "keep"]:
            program = self.blocked_after(f, *options)
            self.assertEqual(program.ask(f, timeout_ms=1), ("fail", "client-blocked"))
            self.unblocked.touch()
            self.assertEqual(program.ask(f), ("ok", 2))
            deadline = time.monotonic() + HANG_S
            while "after its timeout" not in program.log.read_text():
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.01)

    def test_any_other_blocked_client_is_replaced(self) -> None:
        program = self.blocked_after("generate")
        self.assertEqual(program.ask("generate"), ("ok", 1))
        self.assertIn("replacing the client object", program.log.read_text())

    def test_a_blocked_client_does_not_prevent_the_exit(self) -> None:
        for last_input, status in (b"", 0), (b"}\n", 1):
            process = self.blocked_after("acquire").process
            assert process.stdin
            process.stdin.write(last_input)
            process.stdin.close()
            self.assertEqual(process.wait(HANG_S), status)


class Python(Module):
    install = """/usr/bin/python3 -m venv --system-site-packages venv
        venv/bin/pip install --quiet --disable-pip-version-check ./package
        venv/bin/python -m pytest --fixtures package | grep -q schism_cluster"""
    probe_line, client_line = "{}/venv/bin/python -I {}/probe.py", "{}/venv/bin/python -I {}/client.py"

    def test_a_pause_does_not_count(self) -> None:
        """The scaffold's socket timeout spares only a reply that arrived during the pause, so this uses the probe."""
        self.assertEqual(self.across_a_pause([*self.command, "unused"], "send", 7), ("ok", 7))


class Go(Module):
    install = """go mod init example
        go mod edit -require schism@v0.6.0 -replace schism=./package
        go vet schism
        for program in probe.go client.go; do go vet $program && go build $program || exit; done"""
    probe_line, client_line = "{}/probe", "{}/client"


class Java(Module):
    install = """MAVEN_OPTS="$MAVEN_OPTS -XX:TieredStopAtLevel=1" mvn --batch-mode --quiet --file package package
        cp package/target/schism-client-*.jar schism.jar
        javac -J-XX:TieredStopAtLevel=1 -cp schism.jar Probe.java Client.java"""
    java = "java -Xlog:disable -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp {}:{}/schism.jar"
    probe_line, client_line = f"{java} Probe", f"{java} Client"


class Node(Module):
    install = """npm install --prefix . --silent --no-audit --install-links ./package
        sed -i 's|"./schism"|"schism-client"|' client.js"""
    probe_line, client_line = "node {}/probe.mjs", "node {}/client.js"

    def test_software_installs_npm_packages(self) -> None:
        (self.root / "own").mkdir()
        shutil.copy(self.root / "client.js", self.root / "own")
        software = f"version = '1', npm = ['{self.root}/package']"
        (self.root / "own/system.toml").write_text(f"extends = 'conclave'\nclient = 'node client.js'\nsoftware = {{ {software} }}")
        self.schism(0, "install own")
        self.assertIn("does not support generate", self.schism(2, "run --system own --workload ids"))


class Rust(Module):
    install = """cargo new --quiet --vcs none example && cd example
        cargo add --quiet --path ../package
        mkdir src/bin && cp ../*.rs src/bin && cargo build --quiet --target-dir target"""
    probe_line, client_line = "{}/example/target/debug/probe", "{}/example/target/debug/client"


del Module  # only its subclasses run
