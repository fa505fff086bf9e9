"""The Go and Java modules behave like the Python module, which test_runtime.py covers."""

import subprocess
import tempfile
import time
from pathlib import Path

from support import HANG_S, ROOT, Case, Program

INIT, FIXTURES = ROOT / "systems/init", ROOT / "drivers/tests/fixtures"


class Module(Case):
    command: list[str]

    @classmethod
    def build(cls, compiler: list[str], *sources: Path) -> str:
        directory = tempfile.TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        for source in sources:
            Path(directory.name, source.name).write_text(source.read_text())
        subprocess.run([*compiler, *(source.name for source in sources)], cwd=directory.name, check=True)
        return directory.name

    def probe(self, *options: str) -> Program:
        self.unblocked = self.directory() / "unblocked"
        return self.start([*self.command, str(self.unblocked), *options])

    def test_background_renewal_is_declared(self) -> None:
        self.assertNotIn("renews", self.probe().last)
        self.assertEqual(self.probe("renews").last["renews"], "background")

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

    def test_only_refusals_and_reads_fail_definitely(self) -> None:
        program = self.probe()
        self.assertEqual(program.ask("renew"), ("fail", "not-held"))
        self.assertEqual(program.ask("get"), ("fail", "unavailable"))
        self.assertEqual(program.ask("read-and-add"), ("info", "unknown"))
        self.assertEqual(program.ask("write"), ("fail", "unknown-function"))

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


class Go(Module):
    @classmethod
    def setUpClass(cls) -> None:
        cls.command = [cls.build(["go", "build", "-o", "probe"], INIT / "schism.go", FIXTURES / "probe.go") + "/probe"]


class Java(Module):
    @classmethod
    def setUpClass(cls) -> None:
        sources = INIT / "Schism.java", INIT / "Client.java", FIXTURES / "Probe.java"
        classes = cls.build(["javac", "-J-XX:TieredStopAtLevel=1"], *sources)
        cls.command = ["java", "-Xlog:disable", "-XX:TieredStopAtLevel=1", "-cp", classes, "Probe"]

    def test_a_pause_does_not_count(self) -> None:
        self.assertEqual(self.across_a_pause([*self.command[:-1], "Client"], "write", 7), ("ok", 7))


del Module  # only its subclasses run
