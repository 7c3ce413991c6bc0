"""What the chart renders for ordinary values, and how it refuses wrong ones."""

import json
import re
import shutil
import tomllib

import pytest
import yaml

from rota.cli.worker import KILL_AFTER_S
from rota.errors import SettingsError
from rota.runners.agent.io.main import ONE_SHOT_DRAIN_S, gateway_of
from rota.runners.gateway.io.main import names_of
from rota.settings.loading import load
from rota.slots.server.config import read_exec_config
from rota.slots.server.io.server import ExecServer
from tests.deploy.charts import (
    CHART,
    EVERYTHING,
    SMALLEST,
    WORKLOADS,
    container_of,
    helm,
    port_of,
    render,
    render_everything,
    selects,
    template,
)
from tests.pages import ROOT
from tools import chart_schema

pytestmark = pytest.mark.ci

SEVERAL = {
    "database": {"secretName": ""},
    "databases": {
        "eu": {"secretName": "eu", "replicaKey": "replica"},
        "us_1": {"secretName": "us", "kedaKey": "keda", "migrationKey": "owner", "listenKey": "direct"},
    },
    "gateway": {"database": "eu"},
    "settings": {"console_accounts_database": "eu"},
}


def store_at(endpoint, **more):
    return {"settings": {"objects": "s3://media", "objects_endpoint": endpoint, **more}}


@pytest.fixture(scope="module")
def everything():
    return render_everything()


def test_the_schema_is_up_to_date():
    assert (ROOT / chart_schema.NAME).read_text() == chart_schema.file_text(), "run: python -m tools.chart_schema"


@pytest.mark.parametrize("args", [(), ("--values", EVERYTHING)], ids=["defaults", "everything"])
def test_lint_passes(args):
    done = helm("lint", "--strict", CHART, *args)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_smallest_values_give_workers_for_all_roles_a_console_and_a_migration():
    manifests = render()
    assert manifests.names(*WORKLOADS) == ["shop-rota-console", "shop-rota-migrate", "shop-rota-worker-all"]
    assert manifests.env("worker-all")["ROTA_ROLE"] == "all"
    assert not manifests.of("Secret", "ScaledObject", "PodMonitor", "PrometheusRule", "Ingress")


@pytest.mark.parametrize(
    ("scaling", "call", "target"),
    [
        ({}, "workers_needed(role => 'all', cap => 10)", "1"),
        ({"jobsPerReplica": 10}, "demand(role => 'all', cap => 100)", "10"),
    ],
)
def test_workers_are_scaled_by_their_reported_limits_or_by_a_number_of_jobs(scaling, call, target):
    manifests = render(values=SMALLEST | {"worker": {"autoscaling": {"enabled": True, **scaling}}})
    (trigger,) = manifests.one("ScaledObject")["spec"]["triggers"]
    assert trigger["metadata"] == {"query": f'SELECT "rota".{call}', "targetQueryValue": target}


def test_the_scaler_counts_the_queues_that_its_workers_serve():
    workers = {
        "all": {"settings": {"queue": "a, b"}},
        "media": {"settings": {"queue": "a"}},
        "both": {"roles": ["video"], "queues": ["a"], "autoscaling": {"kinds": ["k"]}},
    }
    manifests = render(values=SMALLEST | {"worker": {"autoscaling": {"enabled": True}}, "workers": workers})
    for name, served in {"all": "a,b", "media": "media,a", "both": "video,a"}.items():
        (trigger,) = manifests.one("ScaledObject", f"worker-{name}")["spec"]["triggers"]
        assert f"role => '{served}'" in trigger["metadata"]["query"]


def test_the_examples_in_the_manual_render():
    pages = ("docs/operations/kubernetes.md", "docs/reference/deployment.md")
    page = "".join((ROOT / name).read_text() for name in pages)
    examples = [yaml.safe_load(block) for block in re.findall(r"```yaml\n(.*?)```", page, flags=re.DOTALL)]
    assert len(examples) > 4
    for example in examples:
        base = {key: value for key, value in SMALLEST.items() if key != "database" or "databases" not in example}
        assert render(values=base | example).of("Deployment")


def test_the_schema_names_each_wrong_value():
    cases = [
        ("wokers.a.replicas=1", "'wokers' not allowed"),
        ("workers.media.replcas=1", "'/workers/media': additional properties 'replcas'"),
        ("workers.Media.replicas=1", "'Media' not allowed"),
        ("workers.a.queues[0]=all", "/workers/a/queues/0"),
        ("console.replicas=two", "/console/replicas"),
        ("worker.replicas=-1", "/worker/replicas"),
        ("image.repository=shop:1.4", "/image/repository"),
        ("resources.limits.memory=1GB", "/resources/limits/memory"),
        ("settings.keep_dayz=3", "'keep_dayz' not allowed"),
        ("settings.max_tries=0", "/settings/max_tries"),
        ("settings.log_level=loud", "/settings/log_level"),
        ("settings.stop_grace_s=soon", "/settings/stop_grace_s"),
        ("settings.exec_token=canary", "use secrets.exec_token"),
        ("settings.dsn=canary", "/settings/dsn"),
        ("console.settings.schema=other", "/console/settings/schema"),
        ("secrets.exec_token=canary", "/secrets/exec_token"),
        ("databases.eu.secretName=eu", "/database/secretName"),
        ("podDisruptionBudget.minAvailable=1", "use maxUnavailable"),
        ("extraSidecars[0].name=proxy", "missing property 'image'"),
        ("gateway.service.type=LoadBalancer", "'type' not allowed"),
    ]
    done = template("--set", ",".join(assignment for assignment, _ in cases))
    assert done.returncode == 1
    assert [named for _, named in cases if named not in done.stderr] == []
    assert "canary" not in done.stderr


@pytest.mark.parametrize(
    ("assignments", "named"),
    [
        ("console=null", "missing property 'console'"),
        ("execServers.enabled=true", "missing property 'exec_token'"),
        ("execServers.enabled=true,secrets.exec_token.secretName=s", "/execServers/services"),
        ("gateway.enabled=true", "missing property 'gateway_key'"),
        ("runners.enabled=true,secrets.runner_credential.secretName=s", "/gateway/enabled"),
        ("metrics.podMonitor.enabled=true", "/metrics/enabled"),
        ("metrics.enabled=true", "missing property 'metrics_token'"),
        ("ingress.enabled=true", "/ingress/consoleHost"),
        ("ingress.enabled=true,ingress.gatewayHost=a.example.com", "/gateway/enabled"),
        ("extraSidecars[0].name=a,extraSidecars[0].image=a,extraSidecars[0].restartPolicy=Never", "restartPolicy"),
        # The templates check these.
        ("image.repository=", "image.repository is required"),
        ("image.tag=", "image.tag or image.digest is required"),
        ("extraSidecars[0].name=console,extraSidecars[0].image=a", "two containers named console"),
        ("app=", "app is required"),
        ("settings.console_accounts_database=eu", "settings.console_accounts_database is eu"),
        ("database.secretName=,databases.a.secretName=a,databases.b.secretName=b", "accounts_database is required"),
        ("database.secretName=", "database.secretName is required"),
        ("worker.terminationGracePeriodSeconds=45", "worker.terminationGracePeriodSeconds is 45"),
        ("workers.a.autoscaling.enabled=true,workers.a.autoscaling.minReplicas=11", "workers.a.autoscaling.minRep"),
        ("workers.a-b.replicas=1,workers.a_b.replicas=1", "workers.a-b and workers.a_b"),
        ("extraEnv[0].name=ROTA_ROLE,extraEnv[0].value=mail", "extraEnv has ROTA_ROLE"),
        ("worker.command=celery,worker.processes=2", "worker.processes does not apply"),
        ("workers.a.args={-Q,mail}", "workers.a.args has -Q"),
    ],
)
def test_a_wrong_value_is_refused_by_its_name(assignments, named):
    done = template("--set", assignments)
    assert done.returncode == 1
    assert named in done.stderr
    assert "canary" not in done.stderr


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"extraVolumeMounts": []}, "settings.objects is the folder /data/objects"),
        ({"execServers": {"services": {"count": {"waitgroup": "video"}}}}, "execServers.services.count.waitgroup"),
        ({"execServers": {"services": {"count": {"timeout": 5}}}}, "'timeout' not allowed"),
        ({"settings": {"metrics_prefix": "jobs"}}, "settings.metrics_prefix"),
        (SEVERAL | {"gateway": {}}, "gateway.database"),
        (store_at("http://s3.example.com"), "block settings.objects_endpoint"),
        (store_at("https://s3.example.com:9000"), "block settings.objects_endpoint"),
        (store_at("https://minio.storage.svc"), "block settings.objects_endpoint"),
        (store_at("https://s3.example.com", objects_url="https://10.0.0.7/"), "block settings.objects_url"),
        (store_at("https://s3.example.com") | {"networkPolicy": {"runnerPublicHttps": False}}, "runnerEgress"),
        ({"runners": {"gatewayUrl": "ws://shop-rota-gateway.shop.svc:8760"}}, "block runners.gatewayUrl"),
    ],
)
def test_parts_that_do_not_fit_together_are_refused(values, named):
    done = template("--values", EVERYTHING, values=values)
    assert done.returncode == 1
    assert named in done.stderr


def test_numbers_and_empty_keys_work_as_people_write_them():
    values = """
        image: {repository: "registry.example.com:5000/shop", tag: 20240131}
        app: shop:app
        database: {secretName: db}
        secrets:
        workers:
          mail: {}
          "2": {replicas: 0}
        settings: {max_jobs_per_worker: 1000000, prefetch: false, limits: {send.mail: 0}, pipe_host: a$(B)}
        extraEnv: [{name: BATCH, value: 1000000}]
        podAnnotations: {scrape: true}
        nodeSelector: {pool: 7}
    """
    manifests = render("--set", "settings.poll_s=0.5", values=values)
    pod = manifests.pod("worker-mail")
    assert manifests.container("worker-mail")["image"] == "registry.example.com:5000/shop:20240131"
    assert (
        manifests.env("worker-mail").items()
        >= {
            "ROTA_MAX_JOBS_PER_WORKER": "1000000",
            "ROTA_PREFETCH": "false",
            "ROTA_LIMIT_SEND_MAIL": "0",
            "ROTA_POLL_S": "0.5",
            "ROTA_PIPE_HOST": "a$$(B)",
            "BATCH": "1000000",
        }.items()
    )
    assert (pod["metadata"]["annotations"], pod["spec"]["nodeSelector"]) == ({"scrape": "true"}, {"pool": "7"})
    assert manifests.one("Deployment", "worker-2")["spec"]["replicas"] == 0
    assert manifests.pod("worker-2")["metadata"]["labels"]["rota/workers"] == "2"


def test_the_chart_works_as_a_dependency(tmp_path):
    shutil.copytree(CHART, tmp_path / "charts" / "rota")
    dependency = {"name": "rota", "version": "*", "condition": "rota.enabled"}
    parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    manifests = render(chart=tmp_path, values={"global": {"team": "a"}, "rota": SMALLEST | {"enabled": True}})
    assert manifests.names(*WORKLOADS) == render().names(*WORKLOADS)


def test_a_component_overrides_what_it_inherits():
    manifests = render_everything(
        values={
            "image": {"digest": "sha256:" + "0" * 64},
            "extraEnv": [{"name": "A", "value": "top"}, {"name": "B", "value": "top"}],
            "tolerations": [{"key": "top"}],
            "podDisruptionBudget": {"maxUnavailable": 2},
            "worker": {"replicas": 3, "autoscaling": {"enabled": True}, "settings": {"limit": 4}},
            "workers": {
                "default": {
                    "autoscaling": {"enabled": False},
                    "image": {"tag": "2"},
                    "extraEnv": [{"name": "B", "value": "own"}],
                    "tolerations": [],
                    "resources": {"requests": {"cpu": None}, "limits": {"memory": "1Gi"}},
                    "podDisruptionBudget": {"maxUnavailable": "50%"},
                }
            },
        }
    )
    container = manifests.container("worker-default")
    assert manifests.one("Deployment", "worker-default")["spec"]["replicas"] == 3
    assert container["image"] == "registry.example.com/shop:2"
    assert container["resources"] == {"requests": {"memory": "256Mi"}, "limits": {"memory": "1Gi"}}
    assert manifests.env("worker-default").items() >= {"A": "top", "B": "own", "ROTA_LIMIT": "4"}.items()
    assert "tolerations" not in manifests.pod("worker-default")["spec"]
    budgets = [manifests.one("PodDisruptionBudget", f"worker-{role}")["spec"] for role in ("default", "media")]
    assert [budget["maxUnavailable"] for budget in budgets] == ["50%", 2]
    assert manifests.env("worker-media")["B"] == "top"
    assert manifests.pod("worker-media")["spec"]["tolerations"] == [{"key": "top"}]
    assert not {"A", "B"} & {*manifests.env("-runner"), *manifests.env("-exec")}


def test_a_component_gets_all_its_own_settings_and_the_shared_ones_that_it_uses():
    manifests = render_everything(
        values={"settings": {"pool_size": 3, "lease_s": 90}, "runners": {"settings": {"cancel_grace_s": 7}}}
    )
    assert manifests.env("-gateway")["ROTA_POOL_SIZE"] == "3"
    assert manifests.env("-runner")["ROTA_CANCEL_GRACE_S"] == "7"
    assert not any("ROTA_LEASE_S" in manifests.env(suffix) for suffix in ("-gateway", "-runner", "-exec"))


def test_sidecars_run_before_and_after_rota_in_every_pod_that_has_the_database():
    proxy = {"name": "proxy", "image": "proxy:2", "startupProbe": {"tcpSocket": {"port": 5432}}}
    manifests = render_everything(
        values={
            "extraSidecars": [proxy],
            "extraInitContainers": [{"name": "wait", "image": "wait:1"}],
            "workers": {"media": {"extraSidecars": [{"name": "logs", "image": "logs:1"}]}},
        }
    )

    def started(suffix):
        assert manifests.container(suffix)["args"], "Rota's is the only container that a Job waits for"
        return [(item["name"], item.get("restartPolicy")) for item in manifests.pod(suffix)["spec"]["initContainers"]]

    for suffix in "-migrate", "worker-default", "-console", "-gateway":
        assert started(suffix) == [("proxy", "Always"), ("wait", None)]
        assert manifests.pod(suffix)["spec"]["initContainers"][0].items() >= proxy.items()
    assert started("worker-media") == [("proxy", "Always"), ("logs", "Always"), ("wait", None)]
    assert not any("initContainers" in manifests.pod(suffix)["spec"] for suffix in ("-exec", "-runner"))


def test_a_sidecar_is_restricted_except_where_it_says_otherwise_even_beside_a_privileged_runner():
    sidecar = {"name": "logs", "image": "logs:1", "securityContext": {"readOnlyRootFilesystem": False}}
    manifests = render_everything(values={"runners": {"containerRuntime": "podman", "extraSidecars": [sidecar]}})
    assert manifests.pod("-runner")["spec"]["initContainers"][0]["securityContext"] == {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": False,
        "capabilities": {"drop": ["ALL"]},
    }


def test_each_service_and_each_migration_takes_its_own_annotations():
    own = {"argocd.argoproj.io/sync-wave": -1, "helm.sh/hook-delete-policy": "before-hook-creation"}
    manifests = render_everything(
        values=SEVERAL
        | {
            "console": {"service": {"annotations": {"of": "console"}}},
            "execServers": {"service": {"annotations": {"of": "exec"}}},
            "gateway": {
                "database": "eu",
                "service": {"annotations": {"of": "gateway"}},
                "headlessService": {"annotations": {"of": "gateway-headless"}},
            },
            "migration": {"annotations": own},
        }
    )
    for service in manifests.of("Service"):
        assert service["metadata"]["annotations"] == {"of": service["metadata"]["name"].removeprefix("shop-rota-")}
    for name in "eu", "us-1":
        assert manifests.one("Job", name)["metadata"]["annotations"] == {
            "argocd.argoproj.io/sync-wave": "-1",
            "helm.sh/hook": "pre-install,pre-upgrade",
            "helm.sh/hook-delete-policy": "before-hook-creation",
            "helm.sh/hook-output-log-policy": "hook-failed",
        }


@pytest.mark.parametrize("suffix", ["-console", "-gateway"])
def test_a_published_pod_has_a_readiness_probe_that_the_ingress_of_gke_adopts(everything, suffix):
    (port,) = everything.one("Service", suffix)["spec"]["ports"]
    container = everything.container(suffix)
    assert container["readinessProbe"]["httpGet"] == {"path": "/readyz", "port": port["targetPort"]}
    # The serving port is closed while a secret is missing, which a restart would not cure.
    assert {container[probe]["httpGet"]["port"] for probe in ("startupProbe", "livenessProbe")} == {"health"}


def optional_secrets(manifests):
    return {
        (item["metadata"]["name"].removeprefix("shop-rota-"), variable["name"])
        for item in manifests.of(*WORKLOADS)
        for variable in container_of(item["spec"]["template"])["env"]
        if variable.get("valueFrom", {}).get("secretKeyRef", {}).get("optional")
    }


TOKENS_OF_SERVERS = {("exec", "ROTA_EXEC_TOKEN"), ("gateway", "ROTA_GATEWAY_TOKEN"), ("gateway", "ROTA_GATEWAY_KEY")}


def test_a_pod_starts_without_a_secret_only_if_it_then_refuses_to_work(everything):
    users = ("migrate", "worker-default", "worker-media", "console", "gateway")
    assert optional_secrets(everything) == TOKENS_OF_SERVERS | {(name, "ROTA_DSN") for name in users}
    # The test with processes cannot see this, because an exec server on loopback needs no token.
    config = read_exec_config(everything.one("ConfigMap", "-exec")["data"]["exec.toml"])
    with pytest.raises(SettingsError, match="token"):
        ExecServer.check_listen(config.server.host, config.server.token)


@pytest.mark.parametrize(
    "values",
    [
        {"extraEnvFrom": [{"secretRef": {"name": "environment"}}]},
        {"extraEnv": [{"name": "DATABASE_URL", "value": "postgresql://other/shop"}]},
        {"extraEnv": [{"name": "PGHOST", "value": "other"}]},
        {"extraEnv": [{"name": "DJANGO_SETTINGS_MODULE", "value": "shop.settings"}]},
        SEVERAL,
    ],
)
def test_no_pod_starts_without_a_dsn_if_it_could_use_another_database(values):
    assert optional_secrets(render_everything(values=values)) == TOKENS_OF_SERVERS


def test_exec_servers_and_runners_get_only_their_own_secret(everything):
    for suffix, secret in ("-exec", "exec_token"), ("-runner", "runner_credential"):
        references = [variable.get("valueFrom", {}) for variable in everything.container(suffix)["env"]]
        assert [found["secretKeyRef"]["key"] for found in references if "secretKeyRef" in found] == [secret]
        assert everything.pod(suffix)["spec"]["serviceAccountName"] == "default"
        assert "objects" not in [volume["name"] for volume in everything.pod(suffix)["spec"]["volumes"]]


@pytest.mark.matrix
@pytest.mark.parametrize("drain", ["1m30s", 0, 300, "0.5h", "1500ms"])
def test_each_grace_period_is_longer_than_the_drain(drain, tmp_path):
    values = {
        "settings": {"stop_grace_s": drain, "runner_stop_grace_s": drain},
        "execServers": {"server": {"drain_s": drain}, "services": {"count": {"grace_s": "2m"}}},
    }
    manifests = render_everything(values=values)
    config = read_exec_config(manifests.one("ConfigMap", "-exec")["data"]["exec.toml"])
    needed = {
        "worker-default": settings_of(manifests, "worker-default", tmp_path).stop_grace_s + KILL_AFTER_S,
        "-runner": max(settings_of(manifests, "-runner", tmp_path).runner_stop_grace_s, ONE_SHOT_DRAIN_S),
        "-exec": config.server.drain_s + config.services["count"].limits.grace_s,
    }
    for suffix, seconds in needed.items():
        assert seconds + 10 < manifests.pod(suffix)["spec"]["terminationGracePeriodSeconds"] < seconds + 40


def settings_of(manifests, suffix, folder):
    return load(environ=manifests.env(suffix), folder=folder)


@pytest.mark.parametrize("url", ["", "wss://pool.example.com"])
def test_the_gateway_accepts_the_names_that_runners_use(url, tmp_path):
    """The test with processes cannot see this, because Rota asks less of a server on loopback."""
    manifests = render_everything(values={"runners": {"gatewayUrl": url}, "ingress": {"gatewayHost": "r.example.com"}})
    runner = settings_of(manifests, "-runner", tmp_path)
    assert {gateway_of(runner).host, "r.example.com"} <= names_of(settings_of(manifests, "-gateway", tmp_path))
    assert runner.runner_tls == ("required" if url else "development")


def test_the_schema_knows_every_key_of_exec_toml():
    tables = chart_schema.exec_tables()
    (service,) = tables["services"]["patternProperties"].values()
    for header, schema in ("[server]", tables["server"]), ('[services.a]\ncommand = ["a"]', service):
        with pytest.raises(SettingsError, match="valid keys are") as error:
            read_exec_config(f"{header}\nqqqq = 1")
        assert set(str(error.value).partition("valid keys are ")[2].rstrip(".").split(", ")) == {*schema["properties"]}


def test_a_change_to_exec_toml_restarts_only_the_exec_servers(everything):
    command = ["sh", "-c", "echo \"é\" '<&>' \\\n{*}", 1000000]
    changed = render_everything(values={"execServers": {"services": {"count": {"command": command}}}})
    config = tomllib.loads(changed.one("ConfigMap", "-exec")["data"]["exec.toml"])
    assert config["services"]["count"]["command"] == [*command[:-1], "1000000"]
    assert [item["metadata"]["name"] for item in changed.of(*WORKLOADS) if item not in everything] == ["shop-rota-exec"]


def test_keda_owns_the_replicas_of_what_it_scales(everything):
    targets = {item["spec"]["scaleTargetRef"]["name"] for item in everything.of("ScaledObject")}
    without = {item["metadata"]["name"] for item in everything.of("Deployment") if "replicas" not in item["spec"]}
    assert targets == without == {"shop-rota-worker-media", "shop-rota-runner"}


def test_several_databases_get_their_own_workers_and_migrations_and_one_console():
    manifests = render_everything(values=SEVERAL)
    assert [name.removeprefix("shop-rota-") for name in manifests.names(*WORKLOADS)] == [
        "console",
        "exec",
        "gateway",
        "migrate-eu",
        "migrate-us-1",
        "runner",
        "worker-default-eu",
        "worker-default-us-1",
        "worker-media-eu",
        "worker-media-us-1",
    ]
    dsns = {"ROTA_DSN_EU": "eu/dsn", "ROTA_DSN_US_1": "us/dsn"}
    assert manifests.env("console").items() >= (dsns | {"ROTA_CONSOLE_REPLICA_DSN_EU": "eu/replica"}).items()
    assert manifests.env("media-us-1").items() >= (dsns | {"ROTA_DATABASE": "us_1"}).items()
    assert manifests.env("media-us-1")["ROTA_LISTEN_DSN_US_1"] == "us/direct"
    assert [manifests.env(f"migrate-{name}")["ROTA_DSN_US_1"] for name in ("eu", "us-1")] == ["us/dsn", "us/owner"]
    assert manifests.env("gateway").keys() & dsns.keys() == {"ROTA_DSN_EU"}
    assert manifests.one("TriggerAuthentication", "media-us-1")["spec"]["secretTargetRef"] == [
        {"parameter": "connection", "name": "us", "key": "keda"}
    ]


@pytest.mark.parametrize("release", ["a" * 53, "1.shop"])
def test_any_release_name_gives_valid_and_distinct_names(release):
    long_roles = {"workers": {"r" * 49 + "1": {}, "r" * 49 + "2": {}}}
    manifests = render_everything(release=release, values=SEVERAL | long_roles)
    names = [(item["kind"], item["metadata"]["name"]) for item in manifests]
    assert len(names) == len(set(names))
    assert all(re.fullmatch("[a-z][-a-z0-9]{0,50}[a-z0-9]", name) for _, name in names)


def test_each_selector_matches_the_pods_of_one_workload():
    manifests = render_everything(values=SEVERAL | {"podLabels": {"app.kubernetes.io/component": "mine"}})
    for item in manifests.of("Deployment", "StatefulSet", "PodDisruptionBudget", "Service"):
        labels = item["spec"]["selector"].get("matchLabels", item["spec"]["selector"])
        assert sum(selects(labels, workload["spec"]["template"]) for workload in manifests.of(*WORKLOADS)) == 1


@pytest.mark.parametrize(("objects", "paths"), [("folder:/data", ["/v1", "/objects"]), ("s3://media", ["/v1"])])
def test_the_ingress_publishes_only_the_public_routes(objects, paths):
    settings = {"objects": objects, "console_prefix": "/rota"}
    manifests = render_everything(values={"settings": settings, "ingress": {"gatewayHost": "r.example.com"}})
    rules = manifests.one("Ingress")["spec"]["rules"]
    published = {rule["host"]: [path["path"] for path in rule["http"]["paths"]] for rule in rules}
    assert published == {"jobs.example.com": ["/rota"], "r.example.com": paths}


def test_the_network_policies_admit_the_connections_that_rota_makes_and_no_others():
    values = {"ingress": {"enabled": False}, "runners": {"autoscaling": {"enabled": False}}}
    manifests = render_everything(values=values)
    pods = {name: manifests.pod(f"-{name}") for name in ("worker-default", "console", "exec", "gateway", "runner")}
    outsiders = {"prometheus": {"app.kubernetes.io/name": "prometheus"}, "keda": {"app": "keda-operator"}, "other": {}}
    sources = pods | {name: {"metadata": {"labels": labels}} for name, labels in outsiders.items()}

    def admits(peer, pod):
        selector, labels = peer["podSelector"], pod["metadata"]["labels"]
        expressions = selector.get("matchExpressions", ())
        return selects(selector.get("matchLabels", {}), pod) and all(
            labels.get(item["key"]) in item["values"] for item in expressions
        )

    admitted = {}
    for target, pod in pods.items():
        (policy,) = (item["spec"] for item in manifests.of("NetworkPolicy") if admits(item["spec"], pod))
        for rule in policy.get("ingress", ()):
            (port,) = (port_of(pod, item["port"]) if "port" in item else "any" for item in rule["ports"])
            names = {name for name, source in sources.items() if any(admits(peer, source) for peer in rule["from"])}
            admitted[target, port] = names
    assert admitted == {
        ("worker-default", "any"): {"exec"},
        ("worker-default", 8780): {"prometheus"},
        ("exec", 8750): {"worker-default", "console", "prometheus"},
        ("gateway", 8760): {"worker-default", "console", "gateway", "runner", "prometheus", "keda"},
    }


def test_runners_reach_only_dns_the_gateways_public_https_and_what_is_added():
    added = {"to": [{"namespaceSelector": {"matchLabels": {"team": "storage"}}}], "ports": [{"port": 9000}]}
    manifests = render_everything(values=store_at("http://minio:9000") | {"networkPolicy": {"runnerEgress": [added]}})
    policy = manifests.one("NetworkPolicy", "-runner")["spec"]
    assert "Egress" in policy["policyTypes"]
    assert [{item["port"] for item in rule["ports"]} for rule in policy["egress"]] == [{53}, {8760}, {443}, {9000}]
    _, gateways, public, _ = policy["egress"]
    (peer,) = gateways["to"]
    assert peer["podSelector"] == manifests.one("StatefulSet")["spec"]["selector"]
    assert {"10.0.0.0/8", "169.254.0.0/16"} <= set(public["to"][0]["ipBlock"]["except"])


def test_the_alerts_and_the_dashboard_are_those_of_the_files(everything):
    files = CHART / "files"
    assert everything.one("PrometheusRule")["spec"] == yaml.safe_load((files / "alerts.yaml").read_text())
    (dashboard,) = everything.one("ConfigMap", "-dashboard")["data"].values()
    assert json.loads(dashboard) == json.loads((files / "dashboard.json").read_text())
