#!/usr/bin/env -S python3 -B
"""Tests the commands on a small repository, and the real table against what it must cover."""

import json
import os
import re
import signal
import subprocess
import tempfile
import time
import tomllib
import unittest
from pathlib import Path

import rates
import table

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
TEST_SCRIPT = '#!/bin/bash\nset -e\n[ "$1" = prepare ] || eval "$2"\n'
# Starts a daemon, says that it has, and waits.
WAITING = "setsid sleep 600 & echo $! >target/pid.new; mv target/pid.new target/pid; until [ -e target/go ]; do sleep 0.05; done"


def check(name: str, command: str = "true", **keys: object) -> str:
    keys = {"name": name, "command": command, "seconds": 1} | keys
    lines = []
    for key, value in keys.items():
        text = json.dumps(value, separators=(", ", " = "))
        lines.append(f"{key} = {text}")
    return "\n".join(["[[check]]", *lines, ""])


def wait_until(condition) -> None:
    deadline = time.monotonic() + 300
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


class Commands(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.root = Path(directory.name, "repository")
        for path, text in {"test": TEST_SCRIPT, "src/a": "1", ".gitignore": "/target\n", "target/debug/schism": "old"}.items():
            self.write(path, text)
        (self.root / "test").chmod(0o755)
        self.git("init", "--quiet")
        self.commit()

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def git(self, *arguments):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
        subprocess.run(["git", *identity, *arguments], cwd=self.root, check=True, capture_output=True)

    def commit(self, *options):
        self.git("add", "--all")
        self.git("commit", "--message=change", *options)

    def set_table(self, *checks, release=()):
        head = f'seed = 7\nrelease = {json.dumps(release)}\n[needs]\ntool = "[ -e target/tool ]"\n'
        self.write("tests/checks.toml", head + "".join(checks))

    def start(self, *arguments, seed=""):
        variables = os.environ | {"SCHISM_NIGHTLY_SEED": seed}
        command = [HERE / "main.py", *arguments]
        return subprocess.Popen(command, cwd=self.root, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def finish(self, code, process):
        output = process.communicate()[0]
        self.assertEqual(process.returncode, code, output)
        return output

    def call(self, code, *arguments, seed=""):
        return self.finish(code, self.start(*arguments, seed=seed))

    def assert_states(self, expected, code=0):
        output = self.call(code, "status")
        found = re.findall(r"^(holds|stale|fails|never run) +(\S+)", output, re.MULTILINE)
        self.assertEqual({name: state for state, name in found}, expected, output)
        return output

    def results(self):
        lines = (self.root / "tests/checks.jsonl").read_text().splitlines()
        return {result["piece"]: result for result in map(json.loads, lines)}

    def run_due(self, code, within="1h", names=()):
        return re.findall(r"^\d\d:\d\d (\S+): about", self.call(code, "due", "--within", within, *names), re.MULTILINE)

    def start_waiting(self, *arguments):
        process = self.start(*arguments)
        wait_until(lambda: (self.root / "target/pid").exists() or process.poll() is not None)
        return process, int((self.root / "target/pid").read_text())

    def test_a_release_needs_its_set_to_have_passed_on_this_code(self):
        self.set_table(check("a", shards=2), check("b"), release=["a"])
        self.assert_states({"a/1": "never run", "a/2": "never run", "b": "never run"}, 1)
        self.call(0, "nightly", "a/1")
        self.assertRegex(self.call(1, "status"), r"a release waits .* for: a/2\n")
        self.assertEqual(self.run_due(0, names=["release"]), ["a/2"])
        self.assert_states({"a/1": "holds", "a/2": "holds", "b": "never run"})
        self.write("src/a", "2")
        self.assert_states({"a/1": "stale", "a/2": "stale", "b": "never run"}, 1)

    def test_in_the_rotation_only_a_failure_blocks_a_release(self):
        self.set_table(check("a", "[ ! -e target/broken ]"), check("b"))
        self.call(0, "nightly", "a")
        self.write("src/a", "2")
        self.assert_states({"a": "stale", "b": "never run"})
        self.write("target/broken", "")
        self.call(1, "nightly", "a")
        self.assertRegex(self.assert_states({"a": "fails", "b": "never run"}, 1), r"a release waits .* for: a\n")

    def test_a_piece_of_the_release_set_that_is_left_out_blocks_a_release(self):
        self.set_table(check("a", needs=["tool"]), release=["a"])
        self.call(3, "nightly", "release")
        self.assert_states({"a": "never run"}, 1)

    def test_a_result_depends_on_the_files_but_not_on_commits_or_reports(self):
        self.set_table(check("a"))
        self.call(0, "nightly")
        self.write("CHANGELOG.md", "1")
        self.write("docs/evidence/performance.md", "1")
        self.commit("--amend")
        self.assert_states({"a": "holds"})
        self.write("docs/guides/new.md", "1")
        self.assert_states({"a": "stale"})
        (self.root / "docs/guides/new.md").unlink()
        self.assert_states({"a": "holds"})
        (self.root / "src/a").chmod(0o755)
        self.assert_states({"a": "stale"})

    def test_a_result_of_uncommitted_code_is_marked_and_holds_only_for_it(self):
        self.set_table(check("a"), check("b"), check("c"))
        self.commit()
        self.call(0, "nightly", "a")
        self.call(0, "nightly", "b")
        self.write("src/a", "2")
        self.call(0, "nightly", "c")
        self.assertEqual([result["commit"].endswith("+uncommitted") for result in self.results().values()], [False, False, True])
        self.git("checkout", "src")
        self.assert_states({"a": "holds", "b": "holds", "c": "stale"})

    def test_the_result_of_a_removed_check_is_dropped(self):
        self.set_table(check("a"), check("b", "false"))
        self.call(1, "nightly")
        self.set_table(check("a"))
        self.assert_states({"a": "stale"})
        self.call(0, "nightly")
        self.assertEqual(list(self.results()), ["a"])

    def test_a_failure_keeps_its_log_and_results_and_outlasts_an_edit(self):
        self.set_table(check("a", 'echo why; echo 1 >"$results/kept"; [ -e target/fixed ]; true'), check("b"))
        kept = self.root / re.search(r"FAILED: a with seed 7: exit 1; see (\S+)", self.call(1, "nightly"))[1]
        self.write("src/a", "2")
        self.assert_states({"a": "fails", "b": "stale"}, 1)
        self.write("target/fixed", "")
        self.call(0, "nightly", "a")
        self.assertEqual([(kept / name).read_text() for name in ("log", "kept")], ["why\n", "1\n"])

    def test_what_is_left_out_neither_holds_nor_hides_a_failure(self):
        self.set_table(check("a", "false", needs=["tool"]), check("b", "echo no database; exit 77"))
        self.call(3, "nightly")
        output = self.assert_states({"a": "never run", "b": "never run"})
        self.assertRegex(output, "left out: needs tool\n.*left out: no database")
        self.write("target/tool", "")
        self.call(1, "nightly", "a")
        (self.root / "target/tool").unlink()
        self.call(3, "nightly", "a")
        self.assert_states({"a": "fails", "b": "never run"}, 1)

    def test_a_suite_that_skips_cells_is_left_out(self):
        warning = re.search(r'"(skipping .*)"', (ROOT / "src/commands/prepare.rs").read_text())[1]
        self.set_table(check("a", f"echo 'warning: {warning}'"))
        self.call(3, "nightly")
        self.assert_states({"a": "never run"})

    def test_due_runs_failures_then_what_ran_longest_ago_and_only_what_fits(self):
        old = [check("newer"), check("older"), check("holds"), check("failed", "false")]
        self.set_table(*old)
        self.call(0, "nightly", "older")
        self.call(1, "nightly", "newer", "failed")
        self.set_table(check("long", seconds=600), check("z"), *old, check("a"), release=["newer"])
        self.call(0, "nightly", "holds")
        self.assertEqual(self.run_due(1, "9m"), ["failed", "z", "a", "older", "newer"])
        self.assertNotIn("long", self.results())

    def test_stored_results_are_judged_after_each_recording(self):
        self.set_table(check("m/stored", after="m/run"), check("m/run", shards=2))
        self.assertEqual(self.run_due(0), ["m/run/1", "m/run/2", "m/stored"])
        self.assertEqual(self.run_due(0), [])
        self.call(0, "nightly", "m/run/2")
        self.assertEqual(self.run_due(0), ["m/stored"])

    def test_small_pieces_share_the_host_and_others_have_it_alone(self):
        meet = "touch target/$item; timeout 60 sh -c 'until ls target/x target/y; do sleep 0.05; done'; touch target/$item.done"
        alone = "[ -e target/x.done ] && [ -e target/y.done ]"
        self.set_table(check("a", meet, each=["x", "y"], cores=0.5), check("b", alone))
        self.call(0, "nightly")

    def test_a_piece_that_ends_leaves_the_processes_of_another(self):
        self.set_table(check("a", WAITING + "; kill -0 $(cat target/pid)", cores=0.5), check("b", "until [ -e target/pid ]; do sleep 0.05; done", cores=0.5))
        process, _ = self.start_waiting("nightly")
        wait_until((self.root / "tests/checks.jsonl").exists)
        self.write("target/go", "")
        self.finish(0, process)

    def test_an_orphan_that_exits_does_not_stay_a_zombie(self):
        orphan = "(sleep 0.1 & echo $! >$results/pid)"
        self.set_table(check("a", f"{orphan}; for _ in $(seq 600); do kill -0 $(cat $results/pid) || exit 0; sleep 0.1; done; exit 1"))
        self.call(0, "nightly")

    def test_an_edit_or_a_build_does_not_reach_running_checks(self):
        self.set_table(check("a", WAITING), check("b", f'[ "$(cat {self.root}/src/a {self.root}/target/debug/schism)" = 1old ]'))
        process, daemon = self.start_waiting("due", "--within", "1h")
        self.assertIn("already running", self.call(1, "nightly"))
        for path in ("src/a", "target/debug/schism", "target/go"):
            self.write(path, "new")
        self.finish(0, process)
        self.assertFalse(Path(f"/proc/{daemon}").exists())
        self.assert_states({"a": "stale", "b": "stale"})
        self.call(1, "nightly", "b")

    def test_a_signal_ends_all_processes_and_loses_one_piece(self):
        self.set_table(check("a"), check("b", WAITING))
        for number in (signal.SIGINT, signal.SIGTERM):
            process, daemon = self.start_waiting("nightly")
            process.send_signal(number)
            self.finish(128 + number, process)
            self.assertFalse(Path(f"/proc/{daemon}").exists())
            self.assert_states({"a": "holds", "b": "never run"})
            (self.root / "target/pid").unlink()

    def test_sigkill_ends_the_command_and_loses_one_piece(self):
        self.set_table(check("a"), check("b", "trap ': >target/ended' EXIT; echo 0 >target/0; mv target/0 target/pid; sleep 600"))
        process, _ = self.start_waiting("nightly")
        process.kill()
        self.finish(-signal.SIGKILL, process)
        wait_until((self.root / "target/ended").exists)
        self.assert_states({"a": "holds", "b": "never run"})

    def test_a_campaign_adds_up_its_counts_for_the_same_code(self):
        command = """echo '{"slow": [3, 20]}' >"$results/counts.json" """
        self.set_table(check("c", command, campaign=True, limits={"slow": 0.05}))
        for seed in "112":
            self.call(0, "nightly", seed=seed)
        self.assertIn("c: slow: 6 of 40", self.assert_states({"c": "holds"}))
        self.assertIn("slow: 9 of 60 is over 5%", self.call(1, "nightly", seed="3"))
        self.write("src/a", "2")
        self.call(0, "nightly", seed="4")
        self.assertEqual(self.results()["c"]["counts"], {"3": {"slow": [3, 20]}})

    def test_pieces_share_their_counts_and_must_write_them(self):
        command = """echo '{"slow": [5, 30]}' >"$results/counts.json" """
        self.set_table(check("c", command, campaign=True, limits={"slow": 0.05}, shards=2), check("d", limits={"slow": 0.05}))
        self.assertIn("did not count slow", self.call(1, "nightly"))
        self.assert_states({"c/1": "holds", "c/2": "fails", "d": "fails"}, 1)

    def test_steps_are_listed_and_sharded(self):
        self.set_table(check("a", each=["x", "y"]), check("b/c"), check("c"), release=["a", "c"])
        self.assertEqual(self.call(0, "nightly", "--list", "release"), "a\nc\n")
        self.assertEqual(self.call(0, "nightly", "--list"), "a\nb\nc\n")
        self.assertEqual([self.call(0, "nightly", "--list", "--shard", f"{n}/2") for n in (1, 2)], ["a\n", "b\nc\n"])

    def test_bad_input_is_refused(self):
        for bad, message in [
            (check("a", seconds=601), "split it"),
            (check("a", shard=2), "unknown key `shard`"),
            (check("a") * 2, "two pieces"),
        ]:
            self.set_table(bad)
            self.assertIn(message, self.call(1, "nightly"))
        self.set_table(check("a"), release=["b"])
        self.assertIn("`release` lists b, which is no step", self.call(1, "status"))
        self.set_table(check("a"))
        self.assertIn("unknown step b", self.call(2, "nightly", "b"))
        self.assertIn("such as 90s", self.call(2, "due", "--within", "30"))
        self.write("tests/checks.jsonl", "<<<<<<< HEAD\n")
        self.assertIn("checks.jsonl:1", self.call(1, "status"))


class Rates(unittest.TestCase):
    def test_the_bound_is_that_of_the_binomial_distribution(self):
        # At 5%, 11 or more of 100 have a chance of 1.15%, and 12 or more of 0.43%.
        self.assertEqual([rates.is_over(events, 100, 0.05) for events in (0, 11, 12, 100)], [False, False, True, True])
        self.assertEqual([rates.is_over(events, 100, 0) for events in (0, 1)], [False, True])


class RealTable(unittest.TestCase):
    def setUp(self):
        os.chdir(ROOT)
        self.pieces = table.load()
        self.commands = "\n".join(piece.command for piece in self.pieces)

    def test_the_release_set_takes_at_most_90_minutes(self):
        estimates = [piece.seconds for piece in self.pieces if piece.is_in_release_set]
        self.assertTrue(estimates)
        self.assertLessEqual(sum(estimates), 90 * 60, "move a step to the rotation")

    def test_no_check_reads_outside_the_repository(self):
        self.assertNotIn("../", self.commands)

    def test_every_step_of_the_tests_and_every_system_has_a_check(self):
        steps = set(re.findall(r"^([a-z]+) ", Path("tests/nightly.txt").read_text(), re.MULTILINE)) - {"gate"}
        self.assertEqual(set(re.findall(r"nightly_tests (\w+)", self.commands)), steps)
        for system in tomllib.loads(Path("suites/recipes.toml").read_text())["matrix"][0]:
            self.assertRegex(self.commands, f"suite recipes .*--cell={system}/")
        for cell in tomllib.loads(Path("tools/benches/exact.toml").read_text())["cell"]:
            self.assertRegex(self.commands, f"--exact .*--cell={cell['id'].split('/')[0]}")
        for file in tomllib.loads(Path("suites/systems.toml").read_text())["include"]:
            name = file.removesuffix(".toml")
            self.assertRegex(self.commands, rf"--cell={name}/|suite {name}\b")

    def test_no_command_skips_cells_or_has_a_syntax_error(self):
        self.assertNotIn("--if-installed", self.commands)
        subprocess.run(["bash", "-n", "-c", self.commands], check=True)


if __name__ == "__main__":
    unittest.main()
