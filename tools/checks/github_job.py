#!/usr/bin/python3 -B
"""Executes the steps of the GitHub workflow for an assessment on two nights, each job in a fresh container.

Directories stand in for GitHub's checkout, artifacts and cache. Run it with tests/with-docker.sh.
"""

import argparse
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

# It has nothing but Debian's base system.
IMAGE = "schism/conclave"
CONFIGURATION = Path(__file__).resolve().parents[2] / "examples/defaults/etcd"
# What a GitHub runner has, and an image of Debian has not. No package may start its service.
RUNNER = """printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d
apt-get update -qq && apt-get install -qq --yes --no-install-recommends sudo curl >/dev/null
if command -v etcd || command -v schism; then exit 9; fi
mkdir /job && cd /job"""
ACTIONS = {
    "actions/checkout": "cp -r /shared/repository/. .",
    "actions/upload-artifact": "[ -d results ] || cp -r shards /shared/artifacts/shard-1",
    "actions/download-artifact": "cp -r /shared/artifacts shards",
    "actions/cache/restore": "[ ! -d /shared/cache ] || cp -a /shared/cache results",
    "actions/cache/save": "rm -rf /shared/cache && cp -a results /shared/cache",
}
EXPRESSIONS = {"${{ vars.SCHISM_URL }}": "file:///shared/schism.tar.gz", "${{ matrix.shard }}": "1"}


def command_of(step: dict[str, Any]) -> str:
    if "uses" in step:
        return ACTIONS[step["uses"].split("@")[0]]
    # That step would change this host's kernel.
    if "sysctl" in step["run"]:
        return "true"
    variables = []
    for name, value in step.get("env", {}).items():
        for expression, result in EXPRESSIONS.items():
            value = value.replace(expression, result)
        variables.append(f"{name}={value}")
    return shlex.join(["env", *variables, "bash", "-e", "-c", step["run"]])


def run_job(job: dict[str, Any], shared: Path, night: int) -> None:
    script = "\n".join([RUNNER, *map(command_of, job["steps"])])
    variables = [f"GITHUB_RUN_ID={night}", "GITHUB_STEP_SUMMARY=/shared/summary.md", "RUNNER_TEMP=/tmp", "DEBIAN_FRONTEND=noninteractive"]
    command = ["docker", "run", "--rm", "--init", "--network", "host"]
    command += ["--security-opt=seccomp=unconfined", "--security-opt=systempaths=unconfined"]
    command += ["--volume", "/etc/apt:/etc/apt:ro", "--volume", f"{shared}:/shared"]
    command += [f"--env={variable}" for variable in variables]
    subprocess.run([*command, IMAGE, "bash", "-e", "-c", script], check=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("schism", type=Path)
    schism = parser.parse_args().schism.resolve()
    subprocess.run([schism, "image", "build", "conclave"], check=True)
    with tempfile.TemporaryDirectory() as scratch:
        shared = Path(scratch)
        shutil.copytree(CONFIGURATION, shared / "repository/etcd")
        with tarfile.open(shared / "schism.tar.gz", "w:gz", compresslevel=1) as archive:
            archive.add(schism, "schism-test-linux/schism")
        render = [schism, "render", "github", "--shards", "1", "--", "assess", "etcd", "--event", "leader-crash"]
        jobs = yaml.safe_load(subprocess.check_output(render, cwd=shared / "repository"))["jobs"]
        for night in (1, 2):
            shutil.rmtree(shared / "artifacts", ignore_errors=True)
            (shared / "artifacts").mkdir()
            run_job(jobs["shard"], shared, night)
            run_job(jobs["merge"], shared, night)
        has_trend = "Impact over time" in (shared / "cache/assess-etcd/latest/index.html").read_text()
    print("right: the second night is compared with the first" if has_trend else "WRONG: the first night was not kept")
    return 0 if has_trend else 1


if __name__ == "__main__":
    sys.exit(main())
