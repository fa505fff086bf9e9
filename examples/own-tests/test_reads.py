"""Tests that schism repeats under faults: see suite.toml. They tolerate errors, but no wrong answer."""

import contextlib
import os
import time

import etcd


def check_reads(serializable):
    endpoints = os.environ["SCHISM_ENDPOINTS"].split(",")
    revision = 0
    for writer in endpoints:
        with contextlib.suppress(OSError):
            revision = etcd.write(writer)
    time.sleep(0.3)
    for reader in endpoints:
        with contextlib.suppress(OSError):
            assert etcd.read(reader, serializable) >= revision


def test_linearizable():
    check_reads(serializable=False)


def test_serializable():
    check_reads(serializable=True)
