"""Helpers for the tests of `--attach` on Kubernetes. They run through with-cluster.sh: see `./test kubernetes`."""

import json
import os
import subprocess
import time
from pathlib import Path

SCHISM = os.environ["SCHISM"]
HERE = Path(__file__).parent
IMAGE = f"localhost/{Path(os.environ['IMAGE']).stem}:latest"
REGISTER = ["run", "--system", "etcd", "--workload", "register"]


def output_of(*command, stdin=None):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, input=stdin).stdout


def kubectl(line, stdin=None):
    return output_of("kubectl", "--context=admin", *line.split(), stdin=stdin)


def wait_until(condition, seconds=60):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out after {seconds} s"
        time.sleep(0.2)


def unwrapped(output):
    return " ".join(output.replace("│", " ").split())


def has_no_agents():
    return not kubectl("-n schism get jobs,pods -o name")


class Runner:
    """Runs schism in a directory with the attach file k8s.toml."""

    def __init__(self, directory):
        self.directory = directory

    def start(self, *arguments):
        command = [SCHISM, *arguments, "--attach", "k8s.toml"]
        return subprocess.Popen(command, cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def finish(self, code, run):
        output = run.communicate()[0]
        assert run.returncode == code, output
        return unwrapped(output)

    def run(self, code, *arguments):
        return self.finish(code, self.start(*arguments))

    def grant_permissions(self):
        """Applies the objects that schism prints for missing permissions."""
        refusal = self.start("doctor").communicate()[0]
        assert "may not" in refusal
        kubectl("apply -f -", refusal[refusal.index("apiVersion:") :])

    def run_directory(self):
        return max(self.directory.glob("results/*/latest/**/result.json"), key=os.path.getmtime).parent

    def result(self):
        return json.loads((self.run_directory() / "result.json").read_text())

    def events(self):
        return map(json.loads, (self.run_directory() / "history.jsonl").read_text().splitlines()[1:])

    def outcomes(self):
        return {it["name"]: it["verdict"] for it in self.result()["properties"]}

    def evidence(self):
        return [fault["evidence"] for fault in self.result()["faults"]]


class Release(Runner):
    """A StatefulSet that Helm installed in a restricted namespace."""

    def __init__(self, directory, system, *values, prepare=lambda namespace: None):
        super().__init__(directory)
        self.system, self.namespace = system, f"db{time.time_ns()}"
        kubectl(f"create namespace {self.namespace}")
        kubectl(f"label namespace {self.namespace} pod-security.kubernetes.io/enforce=restricted schism-allow-attach=true")
        prepare(self.namespace)
        self.helm("install", system, HERE / "charts" / system, *(f"--set={it}" for it in (f"image={IMAGE}", *values)))
        self.wait_until_ready()
        self.describe()
        self.grant_permissions()

    def helm(self, *arguments):
        output_of("helm", "--kube-context=admin", "-n", self.namespace, *arguments)

    def kubectl(self, line, stdin=None):
        return kubectl(f"-n {self.namespace} {line}", stdin)

    def wait_until_ready(self):
        wait_until(lambda: self.kubectl(f"get statefulset {self.system} -o jsonpath={{.status.readyReplicas}}") == "3", 360)

    def describe(self, more="", allowed=("clock", "delete-pod", "evict", "slow"), **changes):
        table = {"context": "tester", "namespace": self.namespace, "stateful-set": self.system, "agent-image": IMAGE, **changes}
        lines = [f"system = '{self.system}'", "health = 'true'", f"allow-faults = {list(allowed)}", "[kubernetes]"]
        lines += [f"{key} = '{value}'" for key, value in table.items() if value is not None]
        (self.directory / "k8s.toml").write_text("\n".join([*lines, more]))

    def execute(self, line):
        return self.kubectl(f"exec {self.system}-0 -- {line}")

    def pid(self, pod="etcd-0"):
        return int(output_of("pgrep", "-f", f"^etcd --name={pod} .*\\.{self.namespace}\\.svc"))

    def rules(self, pod="etcd-0"):
        return output_of("nsenter", "--net", "--target", str(self.pid(pod)), "nft", "list", "ruleset")

    def is_paused(self):
        return ") T " in Path(f"/proc/{self.pid()}/stat").read_text()

    def remove(self):
        kubectl(f"delete namespace {self.namespace} --wait=false")
