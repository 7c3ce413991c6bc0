"""Runs the chart's rendered pods as processes, with their own arguments, variables and files.

Only what a node provides is replaced. Each pod has a loopback address in place of 0.0.0.0, a volume is a folder, and a
Service's host name becomes the address of a pod that the Service selects.
"""

import os
import re
import sys
import urllib.error
import urllib.request
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.deploy.charts import WORKLOADS, container_of, port_of, selects
from tests.integration.programs import ROTA, Program, running, until


def get(url, token=None):
    """Returns the status and the body of a response, or None and the error."""
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"} if token else {})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()
    except OSError as error:
        return None, str(error)


@dataclass
class Pod:
    name: str
    template: dict
    address: str
    subdomain: str | None
    program: Program | None = None

    def url(self, port, path):
        return f"http://{self.address}:{port_of(self.template, port)}{path}"

    def probe(self, kind):
        request = container_of(self.template)[kind]["httpGet"]
        return get(self.url(request["port"], request["path"]))[0]

    def passes(self, kind):
        def passed():
            assert self.program.popen.poll() is None, self.program.out + self.program.err
            return self.probe(kind) == 200

        until(passed, f"the {kind} of {self.name}, which logs to {self.program.errors}")


class Node(ExitStack):
    """Runs pods until the end of the `with` block.

    Args:
        manifests: The rendered chart.
        folder: The folder for volumes and logs. Its subfolder `app` is the working folder of the image.
        secrets: The contents of the Secrets, by name and key.
    """

    def __init__(self, manifests, folder: Path, secrets):
        super().__init__()
        self.manifests, self.folder, self.secrets = manifests, folder, secrets
        self.pods = []
        for workload in manifests.of(*WORKLOADS):
            spec = workload["spec"]
            for number in range(spec.get("replicas", 1)):
                # The ports are fixed, so concurrent test processes need different addresses.
                address = f"127.{len(self.pods) + 2}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
                name = f"{workload['metadata']['name']}-{number}"
                self.pods.append(Pod(name, spec["template"], address, spec.get("serviceName")))

    def named(self, part):
        return [pod for pod in self.pods if part in pod.name]

    def secret(self, reference):
        return self.secrets[reference["name"]][reference["key"]]

    def resolve(self, text, client=None):
        """Replaces the host names of Services. Runners get the first pod, other clients the last, and a pod itself."""

        def address(match):
            hostname, name, port = match.groups()
            service = self.manifests.one("Service", name)["spec"]
            pods = [pod for pod in self.pods if selects(service["selector"], pod.template)]
            if hostname:
                assert service["clusterIP"] == "None"
                (pod,) = (pod for pod in pods if (pod.name, pod.subdomain) == (hostname, name))
            else:
                pod = client if client in pods else pods[0] if client in self.named("-runner-") else pods[-1]
            if not port:
                return pod.address
            (target,) = (item["targetPort"] for item in service["ports"] if item["port"] == int(port))
            return f"{pod.address}:{port_of(pod.template, target)}"

        return re.sub(r"(?:([\w-]+)\.)?([\w-]+)\.jobs\.svc(?::(\d+))?", address, text)

    def start(self, pod):
        container = container_of(pod.template)
        volumes = {volume["name"]: volume for volume in pod.template["spec"]["volumes"]}
        mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"]}

        def folder_of(volume):
            return self.folder / (volume.get("persistentVolumeClaim", {}).get("claimName") or pod.name) / volume["name"]

        def local(text):
            paths = rf"(?<![\w/])({'|'.join(mounts)})\b"
            text = re.sub(paths, lambda match: str(folder_of(mounts[match[1]])), text)
            return self.resolve(re.sub(r"(?<![\d.])0\.0\.0\.0", pod.address, text), pod)

        for volume in mounts.values():
            folder_of(volume).mkdir(parents=True, exist_ok=True)
            if "emptyDir" in volume:
                folder_of(volume).chmod(0o2777)  # as the kubelet creates it for a pod with an fsGroup
            if "configMap" in volume:
                for name, text in self.manifests.one("ConfigMap", volume["configMap"]["name"])["data"].items():
                    (folder_of(volume) / name).write_text(local(text))

        environ = {"HOME": local("/tmp")}  # as in the image
        for variable in container["env"]:
            match variable.get("valueFrom"):
                case {"secretKeyRef": {"optional": True, "name": name}} if name not in self.secrets:
                    continue
                case {"secretKeyRef": reference}:
                    value = self.secret(reference)
                case {"fieldRef": {"fieldPath": "metadata.name"}}:
                    value = pod.name
                case _:
                    value = local(re.sub(r"\$\((\w+)\)", lambda match: environ[match[1]], variable["value"]))
            environ[variable["name"]] = value
        command = [sys.executable if word == "python3" else word for word in container.get("command", ROTA)]
        argv = [*command, *map(local, container["args"])]
        pod.program = self.enter_context(running(argv, folder=self.folder / "app", environ=environ, name=pod.name))
        return pod
