"""Installs the chart on a real API server. Its controllers create the pods, and Pod Security admits them. None runs."""

import json
import subprocess
import tempfile
from collections import Counter
from pathlib import Path

import pytest

from tests.deploy.charts import CHART, EVERYTHING, SMALLEST, container_of, helm, helm_command
from tests.deploy.cluster import control_plane
from tests.integration.programs import until

pytestmark = [pytest.mark.ci, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def cluster(fast_place):
    helm_command()
    with tempfile.TemporaryDirectory(dir=fast_place) as folder, control_plane(Path(folder)) as started:
        yield started


def component_of(pod):
    return pod["metadata"]["labels"]["app.kubernetes.io/component"]


def services(cluster, namespace):
    return [pod for pod in cluster.items(namespace, "pods") if component_of(pod) != "migration"]


def deploy(cluster, namespace, *args, values, release="shop", migration="Succeeded"):
    """Installs or upgrades a release. In place of a node, it ends each migration's pod in the given phase.

    Returns:
        Helm's exit status, its output, and the images of the Deployments that existed during each migration.
    """
    command, environ = helm_command(
        "upgrade",
        "--install",
        release,
        CHART,
        "--namespace",
        namespace,
        *args,
        "--values",
        "-",
        kubeconfig=cluster.kubeconfig,
    )
    seen = []

    def finished():
        for pod in cluster.items(namespace, "pods"):
            if component_of(pod) == "migration" and pod["status"]["phase"] == "Pending":
                deployments = cluster.items(namespace, "deployments", "apps/v1")
                seen.append({container_of(item["spec"]["template"])["image"] for item in deployments})
                path = f"/api/v1/namespaces/{namespace}/pods/{pod['metadata']['name']}/status"
                cluster.request(path, {"status": {"phase": migration}}, method="PATCH")
        try:
            return process.wait(0.2) is not None
        except subprocess.TimeoutExpired:
            return False

    with (
        tempfile.TemporaryFile("w+") as output,
        subprocess.Popen(command, env=environ, stdin=subprocess.PIPE, stdout=output, stderr=output) as process,
    ):
        try:
            process.stdin.write(json.dumps(values).encode())
            process.stdin.close()
            until(finished, "helm", timeout_s=300)
        finally:
            process.kill()
        output.seek(0)
        return process.returncode, output.read(), seen


def test_everything_installs_upgrades_and_uninstalls_in_a_restricted_namespace(cluster):
    cluster.add_namespace("jobs", "restricted")
    old, new = "registry.example.com/shop:1.4.0", "registry.example.com/shop:1.5.0"

    status, output, seen = deploy(cluster, "jobs", "--values", EVERYTHING, values={})
    assert (status, seen) == (0, [set()]), output
    assert "rota runner credential" in output
    assert "Warning" not in output
    expected = {"worker": 2, "console": 1, "exec": 1, "gateway": 2, "runner": 1}
    until(lambda: Counter(map(component_of, services(cluster, "jobs"))) == expected, "all pods are admitted")
    (headless,) = (item for item in cluster.items("jobs", "services") if item["spec"]["clusterIP"] == "None")
    gateways = [pod["spec"] for pod in services(cluster, "jobs") if component_of(pod) == "gateway"]
    assert {(pod["hostname"], pod["subdomain"]) for pod in gateways} == {
        (f"shop-rota-gateway-{number}", headless["metadata"]["name"]) for number in (0, 1)
    }

    scale = "/apis/apps/v1/namespaces/jobs/deployments/shop-rota-worker-media/scale"
    cluster.request(scale, {"spec": {"replicas": 3}}, method="PATCH")
    status, output, seen = deploy(cluster, "jobs", "--values", EVERYTHING, values={"image": {"tag": "1.5.0"}})
    assert (status, seen) == (0, [{old}]), output
    assert cluster.request(scale)["spec"]["replicas"] == 3, "an upgrade keeps what KEDA has set"

    def upgraded():
        return {component_of(pod) for pod in services(cluster, "jobs") if container_of(pod)["image"] == new}

    until(lambda: upgraded() >= {"worker", "console", "exec", "runner"}, "pods with the new image")

    done = helm("uninstall", "shop", "--namespace", "jobs", kubeconfig=cluster.kubeconfig)
    assert done.returncode == 0, done.stderr
    until(lambda: not cluster.items("jobs", "pods"), "no pod is left")
    assert not cluster.items("jobs", "jobs", "batch/v1")
    assert not cluster.items("jobs", "scaledobjects", "keda.sh/v1alpha1")


def test_a_failed_migration_stops_the_installation_and_can_be_repeated(cluster):
    cluster.add_namespace("failing", "restricted")
    values = SMALLEST | {"migration": {"backoffLimit": 0}}
    status, output, _ = deploy(cluster, "failing", values=values, migration="Failed")
    assert status == 1
    assert "shop-rota-migrate" in output
    assert not cluster.items("failing", "deployments", "apps/v1")

    status, output, _ = deploy(cluster, "failing", values=values)
    assert status == 0, output
    until(lambda: len(services(cluster, "failing")) == 2, "a worker and the console")


def test_several_databases_install_under_the_longest_release_name(cluster):
    cluster.add_namespace("long", "restricted")
    values = {
        "database": {"secretName": ""},
        "databases": {"europe_" + "x" * 33: {"secretName": "eu"}, "us": {"secretName": "us"}},
        "gateway": {"database": "us"},
        "settings": {"console_accounts_database": "us"},
        "ingress": {"gatewayHost": "runner.example.com"},
    }
    status, output, seen = deploy(cluster, "long", "--values", EVERYTHING, values=values, release="a" * 53)
    assert (status, len(seen)) == (0, 2), output
    until(lambda: len(services(cluster, "long")) == 9, "all pods are admitted")


@pytest.mark.parametrize("level", ["restricted", "privileged"])
def test_runners_with_a_container_runtime_need_a_privileged_namespace(cluster, level):
    cluster.add_namespace(level, level)
    values = {
        "image": SMALLEST["image"],
        **{part: {"enabled": False} for part in ("worker", "console", "migration")},
        "secrets": {"runner_credential": {"secretName": "pool"}},
        "runners": {"enabled": True, "containerRuntime": "podman", "gatewayUrl": "wss://runner.example.com"},
    }
    status, output, _ = deploy(cluster, level, values=values)
    assert status == 0, output
    assert "the runners are privileged" in output
    if level == "privileged":
        (pod,) = until(lambda: services(cluster, level), "the runner is admitted")
        assert container_of(pod)["securityContext"] == {
            "privileged": True,
            "allowPrivilegeEscalation": True,
            "readOnlyRootFilesystem": False,
        }
    else:
        until(lambda: "violates PodSecurity" in json.dumps(cluster.items(level, "replicasets", "apps/v1")), "a refusal")
