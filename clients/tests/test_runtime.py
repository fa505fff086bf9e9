"""The layers between the harness and a client library: the language modules and `schism holder`."""

import shlex
import shutil
import subprocess
import sys
import unittest

from support import HANG_S, ROOT, SCHISM, TTL, Case, Program

CLIENT = """
import os, signal, subprocess, sys, time, urllib.request
import schism

unblocked = sys.argv[1]

class Client:
    def __init__(self, nodes):
        self._addr, self._calls = nodes.get("n1"), 0
    def acquire(self, op):
        self._calls += 1
        return self._calls
    generate = acquire
    def block(self, op):
        while not os.path.exists(unblocked):
            time.sleep(0.01)
        raise KeyError("late")
    def renew(self, op):
        raise schism.Fail("not-held: says the server")
    def write(self, op):
        urllib.request.urlopen(f"http://{self._addr}/kv/put")
        return op.value
    def get(self, op):
        exec(op.value)
    add = get

schism.serve(Client, **({"replace_blocked": False} if "keep" in sys.argv else {}))
"""


class Runtime(Case):
    def setUp(self) -> None:
        self.unblocked = self.directory() / "unblocked"
        self.client = [sys.executable, "-c", CLIENT, str(self.unblocked)]

    def holder(self, resource: list[str]) -> list[str]:
        return [SCHISM, "holder", "--client", shlex.join(self.client), "--resource", shlex.join(resource)]

    def assert_kept(self, program: Program, f: str) -> None:
        self.assertEqual(program.ask(f), ("ok", 1))
        self.assertEqual(program.ask("block", timeout_ms=1), ("info", "timeout"))
        self.assertEqual(program.ask(f, timeout_ms=1), ("fail", "client-blocked"))
        self.unblocked.touch()
        self.assertEqual(program.ask(f), ("ok", 2))
        self.assertIn("KeyError('late') after its timeout", program.log.read_text())

    def test_an_object_that_may_own_a_lock_survives_a_timeout(self) -> None:
        self.assert_kept(self.start(self.client), "acquire")

    def test_any_object_can_be_kept(self) -> None:
        self.assert_kept(self.start([*self.client, "keep"]), "generate")

    def test_a_replacement_is_logged(self) -> None:
        program = self.start(self.client)
        self.assertEqual(program.ask("generate"), ("ok", 1))
        self.assertEqual(program.ask("block", timeout_ms=1), ("info", "timeout"))
        self.assertEqual(program.ask("generate"), ("ok", 1))
        self.assertIn("replacing the client object", program.log.read_text())

    def test_an_exception_is_logged_once_with_its_traceback(self) -> None:
        program = self.start(self.client)
        self.assertEqual(program.ask("add", "misspelt"), ("info", "unknown"))
        self.assertEqual(program.ask("get", "misspelt"), ("fail", "unavailable"))
        self.assertEqual(program.log.read_text().count("Traceback"), 1)
        self.assertIn("NameError", program.log.read_text())

    def test_an_exit_in_a_method_ends_the_program(self) -> None:
        program = self.start(self.client)
        program.send("add", "sys.exit('giving up')")
        self.assertEqual(program.process.wait(HANG_S), 1)
        self.assertIn("giving up", program.log.read_text())

    def test_python_does_not_count_a_pause(self) -> None:
        self.assertEqual(self.across_a_pause(self.client, "write", 7), ("ok", 7))

    @unittest.skipUnless(shutil.which("go"), "needs go")
    def test_go_does_not_count_a_pause(self) -> None:
        client = str(self.directory() / "client")
        subprocess.run(["go", "build", "-o", client, "client.go", "schism.go"], cwd=ROOT / "systems/init", check=True)
        self.assertEqual(self.across_a_pause([client], "write", 7), ("ok", 7))

    def test_the_holder_does_not_count_a_pause(self) -> None:
        write = {"v": 7, "token": 1}
        reply = self.across_a_pause(self.holder([SCHISM, "client", "vault"]), "put", write)
        self.assertEqual(reply, ("ok", {**write, "seq": 9}))

    def test_the_holder_forwards_the_last_reply_and_exits_with_either_client(self) -> None:
        endings = [
            "os._exit(0)",
            "subprocess.Popen(['sleep', '600']); os.kill(os.getpid(), signal.SIGKILL)",
            "os.write(1, b'no JSON\\n'); time.sleep(600)",
        ]
        for role, f in ("system", "add"), ("resource", "get"):
            for ending in endings:
                with self.subTest(role=role, ending=ending):
                    holder = self.start(self.holder(self.client))
                    self.assertEqual(holder.ask(f, f"schism._say(x='ok', id=0, value=7); {ending}"), ("ok", 7))
                    self.assertEqual(holder.process.wait(HANG_S), 4)
                    self.assertIn(f"{role}: the client program", holder.log.read_text())

    def test_the_holder_names_the_group_of_the_system_only(self) -> None:
        holder = self.start(self.holder(self.client))
        for f, served_by in ("add", ("n2", "s1")), ("get", (None, None)):
            self.assertEqual(holder.ask(f, "op.served_by('n2', 's1')"), ("ok", None))
            self.assertEqual((holder.last.get("node"), holder.last.get("group")), served_by)

    def test_the_holder_recognises_not_held_with_an_explanation(self) -> None:
        holder = self.start(self.holder(self.client))
        holder.ask("acquire", TTL)
        self.assertEqual(holder.ask("renew", TTL), ("event", {"token": None}))
        self.assertEqual(holder.reply(), ("fail", "not-held"))
