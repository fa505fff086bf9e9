#!/usr/bin/env -S python3 -B
"""Assesses real servers whose behavior follows from their settings. Needs etcd and ZooKeeper.

The variable SCHISM names the program, by default target/debug/schism. The variable `results`, which the checks set,
names a directory in which the assessments are kept.
"""

import json
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SCHISM = Path(os.environ.get("SCHISM", ROOT / "target/debug/schism")).resolve()
DEFAULTS = ROOT / "examples/defaults"
NO_RISK, RISK = 0, 1


class Assessments(unittest.TestCase):
    def setUp(self):
        kept = os.environ.get("results")
        self.dir = Path(tempfile.mkdtemp(dir=kept)).resolve()
        if not kept:
            self.addCleanup(shutil.rmtree, self.dir)

    def add_defaults(self, product, file, settings=""):
        text = (DEFAULTS / product / file).read_text()
        (self.dir / file).write_text(text + settings)

    def assess(self, code, *arguments, schism=SCHISM):
        command = [schism, "assess", *arguments, "--no-remedies", "--jobs=1"]
        ended = subprocess.run(command, cwd=self.dir, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        print(ended.stdout)
        self.assertEqual(ended.returncode, code)
        return ended.stdout

    def impacts(self):
        """The measurements of each run of the assessment."""
        (record,) = self.dir.glob("results/*/latest/assessment.json")
        impacts = []
        for event in json.loads(record.read_text())["events"]:
            impacts += [run["impact"] for run in event["runs"] if run["impact"]]
        return impacts

    def test_a_lost_zone_is_silent(self):
        """A killed leader's host resets its connections, and ZooKeeper elects at once. A lost zone sends nothing, so the
        followers wait for syncLimit ticks, which are 10 s. Simulating it with a kill would hide that outage."""
        self.add_defaults("zookeeper", "zoo.cfg")
        self.assess(RISK, "zoo.cfg", "--zones=1,1,1", "--event=zone-a", "--max-outage=5s")
        outages_ms = [impact["outage"]["ms"] for impact in self.impacts() if impact["elections"]]
        self.assertTrue(outages_ms, "no run lost the leader's zone")
        self.assertGreater(min(outages_ms), 5000)

    def test_a_returning_follower_deposes_the_leader_without_pre_vote(self):
        """While it is cut off, it raises its term with each election that it starts."""
        self.add_defaults("etcd", "etcd.env", "ETCD_PRE_VOTE=false\n")
        output = self.assess(NO_RISK, "etcd.env", "--event=follower-isolation")
        self.assertIn("Set ETCD_PRE_VOTE to true", output)
        self.assertTrue(any(impact["elections"] for impact in self.impacts()))

    def test_paths_may_have_spaces_and_apostrophes(self):
        """The start script of a copy names the program, and the flags of a JVM name key stores below the results."""
        directory = self.dir / "the team's files"
        directory.mkdir()
        schism = shutil.copy(SCHISM, directory)
        tls = "sslQuorum=true\nserverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n"
        stores = "ssl.quorum.keyStore.location=/etc/zookeeper/key.jks\nssl.quorum.trustStore.location=/etc/zookeeper/trust.jks\n"
        self.add_defaults("zookeeper", "zoo.cfg", tls + stores)
        self.add_defaults("etcd", "etcd.env")
        for file in ("etcd.env", "zoo.cfg"):
            self.assess(NO_RISK, file, "--event=leader-restart", f"--results={directory}", schism=schism)


if __name__ == "__main__":
    unittest.main()
