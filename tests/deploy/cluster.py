"""A Kubernetes control plane on loopback: etcd, the API server and the controllers that create pods. It has no node."""

import json
import os
import shutil
import socket
import ssl
import subprocess
import urllib.error
import urllib.request
from contextlib import ExitStack, contextmanager
from pathlib import Path

import yaml
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.integration.programs import until
from tests.postgres_servers import unavailable

TOKEN = "token-of-the-tests"
CONTROLLERS = "deployment,replicaset,statefulset,job,serviceaccount,garbagecollector"
CUSTOM_KINDS = {
    "keda.sh/v1alpha1": ("ScaledObject", "TriggerAuthentication"),
    "monitoring.coreos.com/v1": ("PodMonitor", "PrometheusRule"),
}


class Cluster:
    def __init__(self, url, folder):
        self.url = url
        self.kubeconfig = folder / "kubeconfig"
        self.certificate = folder / "certificates" / "apiserver.crt"
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "a", "cluster": {"server": url, "certificate-authority": str(self.certificate)}}],
            "users": [{"name": "a", "user": {"token": TOKEN}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "current-context": "a",
        }
        self.kubeconfig.touch(mode=0o600)
        self.kubeconfig.write_text(json.dumps(config))

    def request(self, path, body=None, *, method=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = None if body is None else json.dumps(body).encode()
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.certificate))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        with opener.open(urllib.request.Request(self.url + path, data, headers, method=method), timeout=120) as answer:
            return json.load(answer) if answer.headers.get_content_type() == "application/json" else answer.read()

    def answers(self, path):
        try:
            return bool(self.request(path))
        except urllib.error.HTTPError as error:
            error.close()
            return False
        except OSError:
            return False

    def items(self, namespace, plural, group="v1"):
        return self.request(f"/{'api' if group == 'v1' else 'apis'}/{group}/namespaces/{namespace}/{plural}")["items"]

    def add_namespace(self, name, level):
        labels = {"pod-security.kubernetes.io/enforce": level}
        self.request("/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        until(lambda: self.items(name, "serviceaccounts"), "the default service account")


def custom_resource_definitions():
    """Returns the definitions in the folder ROTA_DEV_CRDS, or else ones that accept any content."""
    if folder := os.environ.get("ROTA_DEV_CRDS"):
        return [yaml.safe_load(path.read_text()) for path in Path(folder).glob("*.yaml")]
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return [
        {
            "metadata": {"name": f"{kind.lower()}s.{group}"},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                "versions": [{"name": version, "served": True, "storage": True, "schema": schema}],
            },
        }
        for api, kinds in CUSTOM_KINDS.items()
        for group, version in [api.split("/")]
        for kind in kinds
    ]


def free_addresses(count):
    """Other tests take free ports on 127.0.0.1 at any time, so these ports are on a loopback address of their own."""
    host = f"127.1.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server((host, 0))).getsockname() for _ in range(count)]


@contextmanager
def server(folder, program, **options):
    log = folder / f"{program}.log"
    argv = [shutil.which(program), *(f"--{name.replace('_', '-')}={value}" for name, value in options.items())]
    with log.open("w") as output, subprocess.Popen(argv, cwd=folder, env={}, stdout=output, stderr=output) as process:

        def wait(condition):
            until(lambda: process.poll() is not None or condition(), f"the start of {program}", timeout_s=240)
            assert process.poll() is None, log.read_text()

        try:
            yield wait
        finally:
            process.kill()


def listens(address):
    with socket.socket() as client:
        return client.connect_ex(address) == 0


@contextmanager
def control_plane(folder):
    for program in "etcd", "kube-apiserver", "kube-controller-manager":
        if shutil.which(program) is None:
            unavailable("kubernetes", f"{program} is not installed")
    addresses = free_addresses(3)
    clients, peers, api = (f"{host}:{port}" for host, port in addresses)
    host, port = addresses[-1]
    key = ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    )
    (folder / "accounts.key").write_bytes(key)
    (folder / "tokens.csv").write_text(f"{TOKEN},admin,1,system:masters\n")
    cluster = Cluster(f"https://{api}", folder)
    etcd = server(
        folder,
        "etcd",
        data_dir="etcd",
        listen_client_urls=f"http://{clients}",
        listen_peer_urls=f"http://{peers}",
        advertise_client_urls=f"http://{clients}",
        initial_advertise_peer_urls=f"http://{peers}",
        initial_cluster=f"default=http://{peers}",
    )
    api_server = server(
        folder,
        "kube-apiserver",
        etcd_servers=f"http://{clients}",
        bind_address=host,
        advertise_address=host,
        secure_port=port,
        endpoint_reconciler_type="none",
        cert_dir="certificates",
        token_auth_file="tokens.csv",
        authorization_mode="RBAC",
        service_account_key_file="accounts.key",
        service_account_issuer=cluster.url,
        service_account_signing_key_file="accounts.key",
        service_cluster_ip_range="10.96.0.0/24",
        allow_privileged="true",
    )
    controllers = server(
        folder,
        "kube-controller-manager",
        kubeconfig=cluster.kubeconfig,
        controllers=CONTROLLERS,
        secure_port=0,
        leader_elect="false",
    )
    with ExitStack() as stack:
        stack.enter_context(etcd)(lambda: listens(addresses[0]))
        stack.enter_context(api_server)(lambda: cluster.answers("/readyz"))
        for definition in custom_resource_definitions():
            cluster.request("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        for api, kinds in CUSTOM_KINDS.items():
            served = f"/apis/{api}"
            until(lambda: cluster.answers(served) and lists(cluster.request(served), kinds), api)  # noqa: B023
        stack.enter_context(controllers)(lambda: cluster.items("default", "serviceaccounts"))
        yield cluster


def lists(discovery, kinds):
    return {resource["kind"] for resource in discovery["resources"]} >= set(kinds)
