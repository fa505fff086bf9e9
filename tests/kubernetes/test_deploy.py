"""Runs that deploy into a fresh namespace: a Lease application, and a search."""

import shutil
import subprocess

import pytest
from harness import HERE, IMAGE, REGISTER, Runner, has_no_agents, kubectl, wait_until


def fresh_namespaces():
    return [name for name in kubectl("get namespaces -o name").split() if "/fresh-" in name]


def runner_for(directory, text):
    (directory / "k8s.toml").write_text(text)
    runner = Runner(directory)
    runner.grant_permissions()
    # `deploy` needs rights of its own.
    kubectl("create clusterrolebinding deploy --clusterrole=cluster-admin --group=schism")
    return runner


@pytest.fixture(autouse=True)
def revoke_permissions():
    yield
    kubectl("delete clusterrolebinding deploy schism")
    kubectl("delete validatingadmissionpolicybinding schism")
    assert fresh_namespaces() == []


def etcd_runner(directory, deploy=f"helm install etcd {HERE}/charts/etcd --set image={IMAGE}"):
    return runner_for(
        directory,
        f"""system = 'etcd'
        [kubernetes]
        context = 'tester'
        namespace = 'fresh'
        deploy = '{deploy}'
        destroy = 'helm uninstall etcd --ignore-not-found; echo $NAMESPACE >>destroyed'
        stateful-set = 'etcd'
        agent-image = '{IMAGE}'""",
    )


@pytest.fixture
def app(tmp_path, monkeypatch):
    directory = shutil.copytree(HERE.parents[1] / "examples/lease-app", tmp_path / "lease-app")
    monkeypatch.setenv("IMAGE", IMAGE)
    text = (directory / "k8s.toml").read_text().replace("registry.example.com/schism-agent-lease-app", IMAGE)
    return runner_for(directory, text.replace("staging", "tester").replace('namespace = "lease-app"', 'namespace = "fresh"'))


def test_a_lease_without_fencing_shows_its_stale_write(app, monkeypatch):
    monkeypatch.setenv("FENCED", "false")
    app.run(1, "run", "suite.toml")
    assert app.outcomes()["stale-writes"] == "invalid"


@pytest.mark.parametrize("fault", ["freeze", "delete-pod"])
def test_a_fenced_lease_passes(app, monkeypatch, fault):
    monkeypatch.setenv("FENCED", "true")
    suite = app.directory / "suite.toml"
    suite.write_text(suite.read_text().replace("freeze", fault))
    app.run(0, "run", "suite.toml")
    assert app.outcomes()["stale-writes"] == app.outcomes()["mutual-exclusion"] == "valid"
    assert ("stale-token" in (app.run_directory() / "history.jsonl").read_text()) == (fault == "freeze")


def test_a_replacement_on_another_node_is_followed(app, monkeypatch):
    monkeypatch.setenv("FENCED", "true")
    faults = ["--fault=delete-pod:n1:at=4s", "--fault=freeze:n1:at=15s:for=1s", "--fault=freeze:holder:at=17s"]
    run = app.start("run", "--system=.", "--nodes=2", *faults)
    assert any("running workload" in line for line in run.stdout)
    hosts = kubectl("get pods -A -l app=app -o jsonpath={.items[*].spec.nodeName}")
    kubectl(f"cordon {hosts}")
    try:
        assert "3/3 faults" in app.finish(0, run)
    finally:
        kubectl(f"uncordon {hosts}")


def test_a_search_deploys_each_trial(tmp_path):
    output = etcd_runner(tmp_path).run(0, "explore", "etcd", "--within=3m", "--workload=register,set", "--seed=1")
    assert "passed" in output
    namespaces = (tmp_path / "destroyed").read_text().split()
    assert len(set(namespaces)) == len(namespaces) > 2


def test_the_printed_rights_remove_only_what_runs_have_deployed(tmp_path):
    etcd_runner(tmp_path)
    kubectl("delete clusterrolebinding deploy")
    own = "fresh-0123456789abcdef"
    for namespace in ("fresh", own):
        kubectl(f"create namespace {namespace}")
        wait_until(lambda namespace=namespace: kubectl(f"-n {namespace} get serviceaccounts -o name"))
        kubectl(f"-n {namespace} run pod --image=none --image-pull-policy=Never")

    def is_refused(line):
        done = subprocess.run(["kubectl", "--context=tester", *line.split()], capture_output=True, text=True, check=False)
        assert done.returncode == 0 or "may only remove what its runs have deployed" in done.stderr, done.stderr
        return done.returncode != 0

    wait_until(lambda: is_refused("delete namespace fresh --dry-run=server"))
    assert is_refused("-n fresh delete pod pod --wait=false")
    assert not is_refused(f"-n {own} delete pod pod --wait=false")
    assert not is_refused(f"delete namespace {own}")
    kubectl("create clusterrolebinding deploy --clusterrole=cluster-admin --group=schism")
    wait_until(lambda: not is_refused("delete namespace fresh --wait=false"))


def test_a_deployment_generates_its_own_password(tmp_path):
    etcd = etcd_runner(tmp_path, f"helm install etcd {HERE}/charts/etcd --set image={IMAGE},hardened=true")
    with (tmp_path / "k8s.toml").open("a") as file:
        file.write("\nsecrets.etcd-password = 'etcd/root-password'")
    assert "1/1 fault" in etcd.run(0, *REGISTER, "--fault=kill:leader")


def test_a_failed_deployment_is_quoted_and_removed(tmp_path):
    output = etcd_runner(tmp_path, "kubectl config view --minify | grep user:; false").run(4, *REGISTER)
    assert "`deploy` failed (exit status: 1) user: tester" in output


def test_a_killed_controller_leaves_no_deployment(tmp_path):
    run = etcd_runner(tmp_path).start(*REGISTER)
    assert any("running workload" in line for line in run.stdout)
    run.kill()
    run.communicate()
    wait_until(lambda: not fresh_namespaces() and has_no_agents(), 120)
    assert (tmp_path / "destroyed").exists()
