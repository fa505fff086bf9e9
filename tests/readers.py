#!/usr/bin/env -S python3 -B
"""Tests that `schism init --from` overlooks no setting that a server reads, and survives files that expand without bound.

A copy that silently lacks a setting such as `fsync = off` passes an assessment that the real cluster would fail.
No cluster starts. The variable SCHISM names the program, by default target/debug/schism.
"""

import os
import resource
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SCHISM = Path(os.environ.get("SCHISM", ROOT / "target/debug/schism")).resolve()
DEFAULTS = ROOT / "examples/defaults"
REFUSED = 2
# CPU time does not depend on how busy the host is.
CPU_SECONDS_MAX = 20
MEMORY_BYTES_MAX = 2 << 30

ETCD_UNIT = "[Service]\nEnvironmentFile=/etc/default/etcd.env\nExecStart=/usr/bin/etcd\n"
ETCD_WITHOUT_SYNC = "[Service]\nEnvironment=ETCD_UNSAFE_NO_FSYNC=true\n"
ZOOKEEPER_WITHOUT_SYNC = "-Dzookeeper.forceSync=no"


def limit_resources():
    resource.setrlimit(resource.RLIMIT_CPU, (CPU_SECONDS_MAX, CPU_SECONDS_MAX))
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))


class ReaderTest(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)

    def add_defaults(self, product, below="."):
        shutil.copytree(DEFAULTS / product, self.dir / "in" / below, dirs_exist_ok=True)

    def append(self, name, text):
        path = self.dir / "in" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            file.write(text)

    def convert(self, code, source="in"):
        command = [SCHISM, "init", "copy", "--from", source]
        ended = subprocess.run(command, cwd=self.dir, capture_output=True, text=True, preexec_fn=limit_resources, check=False)
        output = ended.stdout + ended.stderr
        self.assertEqual(ended.returncode, code, output)
        return output

    def copied_settings(self):
        """The lines of the copy, without the comments in which it lists what it left out."""
        lines = []
        for path in (self.dir / "copy").rglob("*"):
            if path.is_file() and path.suffix != ".py":
                lines += [line for line in path.read_text().splitlines() if not line.startswith("#")]
        return "\n".join(lines)

    def assert_copied(self, setting, source="in"):
        self.convert(0, source)
        self.assertRegex(self.copied_settings(), setting)

    def assert_refused(self, text):
        self.assertRegex(self.convert(REFUSED), text)


class SettingsInOtherFiles(ReaderTest):
    def test_a_drop_in_at_its_path_on_the_host(self):
        self.add_defaults("etcd", "alpha/etc/default")
        self.append("alpha/etc/systemd/system/etcd.service", ETCD_UNIT)
        self.append("alpha/etc/systemd/system/etcd.service.d/override.conf", ETCD_WITHOUT_SYNC)
        self.assert_copied("UNSAFE_NO_FSYNC")

    def test_a_drop_in_of_a_unit_that_is_named_alone(self):
        self.add_defaults("etcd")
        self.append("etcd.service", ETCD_UNIT)
        self.append("etcd.service.d/override.conf", ETCD_WITHOUT_SYNC)
        self.assert_copied("UNSAFE_NO_FSYNC", "in/etcd.service")

    def test_a_drop_in_of_another_unit_does_not_count(self):
        self.add_defaults("etcd")
        self.append("etcd.service", ETCD_UNIT)
        self.append("etcd-defrag.service.d/override.conf", ETCD_WITHOUT_SYNC)
        self.assert_copied("ETCD_INITIAL_CLUSTER")
        self.assertNotIn("UNSAFE_NO_FSYNC", self.copied_settings())

    def test_a_directory_that_postgresql_includes(self):
        self.add_defaults("patroni")
        self.append("postgresql.base.conf", "include_dir = 'site'\n")
        self.append("site/speed.conf", "synchronous_commit = off\n")
        self.assert_copied("synchronous_commit.{1,6}off")

    def test_an_argument_in_the_unit_of_redis(self):
        self.add_defaults("sentinel")
        self.append("redis.conf", "appendonly yes\n")
        self.append("redis.service", "[Service]\nExecStart=/usr/bin/redis-server /etc/redis.conf --appendonly no\n")
        self.assert_copied("appendonly.{1,3}no")

    def test_the_later_of_zookeepers_two_environment_files(self):
        self.add_defaults("zookeeper")
        self.append("zookeeper-env.sh", "export SERVER_JVMFLAGS=-Xms256m\n")
        self.append("java.env", f"export SERVER_JVMFLAGS={ZOOKEEPER_WITHOUT_SYNC}\n")
        self.assert_copied("forceSync=no")

    def test_a_variable_that_the_jvm_itself_reads(self):
        self.add_defaults("zookeeper")
        self.append("java.env", f"export JDK_JAVA_OPTIONS={ZOOKEEPER_WITHOUT_SYNC}\n")
        self.assert_copied("forceSync=no")

    def test_a_file_that_is_too_large_to_read_prevents_a_pass(self):
        self.add_defaults("zookeeper")
        self.append("java.env", f"export JVMFLAGS={ZOOKEEPER_WITHOUT_SYNC}\n" + "#\n" * 1_000_000)
        self.assertRegex(self.convert(0), "Warning, no pass: in/java.env")


class Expansion(ReaderTest):
    def test_nested_yaml_aliases(self):
        self.add_defaults("patroni")
        self.append("patroni.yml", f"level0: &level0 {'x' * 40_000}\n")
        for level in range(1, 8):
            aliases = ", ".join([f"*level{level - 1}"] * 8)
            self.append("patroni.yml", f"level{level}: &level{level} [{aliases}]\n")
        self.assert_refused("too large or nested too deeply")

    def test_a_long_variable_that_a_unit_repeats(self):
        self.add_defaults("etcd")
        self.append("etcd.env", f"LONG={'x' * 60_000}\n")
        self.append("etcd.service", ETCD_UNIT.rstrip() + " --name=" + "${LONG}" * 60_000 + "\n")
        self.assert_refused("longer than 64 KiB")

    def test_a_long_chain_of_nats_variables(self):
        self.add_defaults("nats")
        self.append("nats.conf", "max_connections: $LINK0\n")
        self.append("nats.env", "".join(f"LINK{number}='$LINK{number + 1}'\n" for number in range(5_000)))
        self.assert_refused("refer to each other too deeply")


if __name__ == "__main__":
    unittest.main()
