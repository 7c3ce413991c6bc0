"""Sets each value of the chart alone, beside only what it needs, so that none depends on an unrelated one."""

import functools
import itertools
import json

import pytest
import yaml

from tests.deploy.charts import CHART, SMALLEST, WORKLOADS, render
from tools.chart_schema import SECRETS

pytestmark = pytest.mark.ci

MARK = "canary"


def secrets(*names):
    return {f"secrets.{name}.secretName": "shop" for name in names}


EXEC = {"execServers.enabled": True, "execServers.services.count.command": ["wc"], **secrets("exec_token")}
GATEWAY = {"gateway.enabled": True, "settings.objects": "s3://media", **secrets("gateway_token", "gateway_key")}
RUNNERS = {"runners.enabled": True, "runners.gatewayUrl": "wss://a.example.com", **secrets("runner_credential")}
METRICS = {"metrics.enabled": True, **secrets("metrics_token")}
INGRESS = {"ingress.enabled": True, "ingress.consoleHost": "jobs.example.com"}
SCALED = {"worker.autoscaling.enabled": True, "worker.autoscaling.minReplicas": 0}
NEEDS = {
    "database.kedaKey": SCALED,
    "databases": {"database.secretName": ""},
    "worker.autoscaling.": SCALED,
    "execServers.": EXEC,
    "gateway.": GATEWAY,
    "gateway.database": {"database.secretName": "", f"databases.{MARK}.secretName": "shop"},
    "runners.": RUNNERS,
    "runners.autoscaling.": GATEWAY | {"runners.autoscaling.enabled": True},
    "ingress.": INGRESS,
    "ingress.gatewayHost": GATEWAY,
    "metrics.enabled": METRICS,
    "metrics.podMonitor.": METRICS | {"metrics.podMonitor.enabled": True},
    "metrics.prometheusRule.": {"metrics.prometheusRule.enabled": True},
    "metrics.dashboard.": {"metrics.dashboard.enabled": True},
    "networkPolicy.ingressControllers": INGRESS,
    "networkPolicy.prometheus": METRICS,
    "networkPolicy.keda": GATEWAY,
    "networkPolicy.runner": RUNNERS | GATEWAY | {"runners.gatewayUrl": ""},
}
"""What the values that start with each prefix need."""

SAMPLES = {
    "digest": "sha256:" + "0" * 64,
    "pullPolicy": "Always",
    "imagePullSecrets": [MARK],
    "databases": {"eu": {"secretName": MARK}},
    "secrets": {"exec_token": {"secretName": MARK}},
    "settings": {"ffmpeg": MARK},
    "workers": {MARK: {}},
    "worker.command": "celery",
    "worker.args": [MARK],
    "service.type": "NodePort",
    "services": {MARK: {"command": ["wc"]}},
    "waitgroups": {"default": {"processes": 3}},
    "gatewayUrl": f"wss://{MARK}.example.com",
    "containerRuntime": "podman",
    "tls": [{"secretName": MARK}],
    "interval": "7s",
    **{
        key: [{"podSelector": {"matchLabels": {"a": MARK}}}] for key in ("clients", "Controllers", "prometheus", "keda")
    },
    "runnerEgress": [{"ports": [{"port": MARK}]}],
    "listenAddress": "::",
    "cpu": "7m",
    "memory": "7Mi",
    "tolerations": [{"key": MARK}],
    "affinity": {"nodeAffinity": {"a": MARK}},
    "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": MARK, "whenUnsatisfiable": "DoNotSchedule"}],
    "drop": [MARK],
    "extraEnv": [{"name": "A", "value": MARK}],
    "extraEnvFrom": [{"secretRef": {"name": MARK}}],
    "extraVolumes": [{"name": MARK}],
    "extraVolumeMounts": [{"name": MARK, "mountPath": "/data"}],
    **{key: [{"name": MARK, "image": "a"}] for key in ("extraSidecars", "extraInitContainers")},
}
"""A sample for the values that end with each suffix. Other samples follow from the default's type."""

READERS = {
    "exec_token": {"worker", "console", "exec"},
    "gateway_key": {"gateway"},
    "runner_credential": {"runner"},
    "metrics_token": {"gateway"},
    "console_oidc_client_secret": {"console"},
    "webhook_proxy": {"worker"},
    **{
        name: {"worker", "console", "gateway"}
        for name in ("gateway_token", "objects_key_id", "objects_secret", "objects_session_token")
    },
}


def leaves(values, prefix=""):
    for key, value in values.items():
        if isinstance(value, dict) and value:
            yield from leaves(value, f"{prefix}{key}.")
        else:
            yield prefix + key, value


DEFAULTS = dict(leaves(yaml.safe_load((CHART / "values.yaml").read_text())))
_render = functools.cache(lambda text: render(values=text))


def rendered(paths):
    values = {}
    for path, value in (dict(leaves(SMALLEST)) | paths).items():
        *parents, key = path.split(".")
        functools.reduce(lambda inner, parent: inner.setdefault(parent, {}), parents, values)[key] = value
    return _render(json.dumps(values))


def sample_of(path, current):
    for suffix, sample in SAMPLES.items():
        if path.endswith(suffix):
            return sample
    if isinstance(current, int):
        return not current if isinstance(current, bool) else current + 1
    return {str: MARK, dict: {"a": MARK}}[type(current)]


@pytest.mark.soak
@pytest.mark.parametrize("path", DEFAULTS)
def test_a_value_takes_effect_on_its_own(path):
    base = {key: value for prefix, needs in NEEDS.items() if path.startswith(prefix) for key, value in needs.items()}
    sample = sample_of(path, (DEFAULTS | base)[path])
    changed = rendered(base | {path: sample})
    if MARK in str(sample):
        assert MARK in str(changed)
    else:
        assert changed != rendered(base)


@pytest.mark.matrix
@pytest.mark.parametrize("names", [pytest.param(SECRETS, id="all"), *([name] for name in SECRETS)], ids="".join)
def test_a_secret_reaches_exactly_the_pods_that_read_it(names):
    pair = secrets("objects_key_id", "objects_secret") if {"objects_key_id", "objects_secret"} & {*names} else {}
    for parts in ({}, EXEC | GATEWAY | RUNNERS):
        manifests = rendered(parts | pair | secrets(*names))
        for workload, name in itertools.product(manifests.names(*WORKLOADS), names):
            reads = manifests.pod(workload)["metadata"]["labels"]["app.kubernetes.io/component"] in READERS[name]
            assert manifests.env(workload).get(f"ROTA_{name.upper()}") == (f"shop/{name}" if reads else None), workload
