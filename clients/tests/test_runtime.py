"""The layers between the harness and a client library: the Python module and `schism holder`."""

import shlex
import sys

from support import HANG_S, SCHISM, TTL, Case

CLIENT = """
import os, signal, subprocess, sys, time
import schism

class Client:
    def __init__(self, nodes):
        self._addr, self._calls = nodes.get("n1"), 0
    def acquire(self, op):
        self._calls += 1
        return self._calls
    def renew(self, op):
        raise schism.Fail("not-held: says the server")
    def get(self, op):
        exec(op.value)
    add = get

schism.serve(Client)
"""


class Runtime(Case):
    def setUp(self) -> None:
        self.client = [sys.executable, "-c", CLIENT]

    def holder(self, resource: list[str]) -> list[str]:
        return [SCHISM, "holder", "--client", shlex.join(self.client), "--resource", shlex.join(resource)]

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
