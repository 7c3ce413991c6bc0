"""Runs what the chart renders against PostgreSQL, so that the chart and the program cannot drift apart."""

import json
import signal
import sys

import pytest
import yaml

from rota.cli.worker import KILL_AFTER_S
from rota.errors import MediaError
from rota.runners.media.io.tools import find_tools
from tests.deploy.charts import SMALLEST, render, render_everything, selects
from tests.deploy.pods import Node, get
from tests.integration.programs import ROTA, run, running, until
from tests.pages import ROOT
from tests.postgres_servers import unavailable

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]

PROGRAM = """
import rota

app = rota.App()


@app.job
async def greet(ctx: rota.Context) -> str:
    return "hello"


@app.job("count words")
async def count_words(ctx: rota.Context) -> int:
    return int((await ctx.run("count", input=b"word " * 100_000)).output)


@app.job(queue="media")
async def copy(ctx: rota.Context) -> str:
    await app.objects.put("note.txt", b"from the store")
    async with ctx.session("video.compile") as session:
        await session.stage("note.txt", source="note.txt")
        return (await session.read("note.txt")).decode()


@app.job("it's \\\\ odd", queue="media")
async def odd(ctx: rota.Context) -> None: ...
"""
CELERY_EXAMPLE = ROOT / "deploy" / "example-celery"
CELERY_ADDITIONS = """
import os

app.conf.beat_schedule["greeting"]["schedule"] = 1
app.conf.beat_schedule["night"] = {"task": "shop.hold", "schedule": 86_400, "options": {"queue": "night"}}
app.conf.task_routes["shop.hold"] = {"queue": "reports"}


@app.task
def hold():
    open("started", "w").close()
    while not os.path.exists("released"):
        time.sleep(0.05)
"""
SHOW_SETTINGS = """
import json
from rota.cli.options import load_app

app = load_app("shop:app", is_worker=True)
app._taken()
print(json.dumps([app.settings.stop_grace_s, sorted(app.settings.queue), app.settings.concurrency]))
"""
TOKENS = {"exec_token": "e" * 32, "gateway_token": "g" * 32, "signing-key": "k" * 32, "metrics_token": "m" * 32}


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "app").mkdir()
    (tmp_path / "app" / "shop.py").write_text(PROGRAM)
    return tmp_path


@pytest.fixture
def ffmpeg():
    try:
        find_tools()
    except MediaError as error:
        unavailable("ffmpeg", str(error))


def pool_secret(folder, dsn):
    with running([*ROTA, "runner", "credential", "--dsn", dsn, "--json"], folder=folder / "app") as program:
        assert program.status() == 0, program.err
        return {"runner_credential": json.loads(program.out)["credential"]}


def migrate(node):
    for pod in node.named("-migrate"):
        assert node.start(pod).program.status() == 0, pod.program.err


def demand(node, psql, suffix):
    """Runs the query of a ScaledObject on the connection of its TriggerAuthentication."""
    trigger, credential = trigger_of(node, suffix, "connection")
    return int(psql(credential, trigger["query"]))


def trigger_of(node, suffix, parameter):
    (trigger,) = node.manifests.one("ScaledObject", suffix)["spec"]["triggers"]
    authentication = node.manifests.one("TriggerAuthentication", trigger["authenticationRef"]["name"])
    (reference,) = authentication["spec"]["secretTargetRef"]
    assert reference["parameter"] == parameter
    return trigger["metadata"], node.secret(reference)


def result(psql, dsn, kind):
    query = f"SELECT state, result FROM rota.ended_jobs WHERE kind = '{kind}'"
    return until(lambda: psql(dsn, query), f"the end of a job of {kind}")


def test_all_parts_work_together(folder, dsn, psql, ffmpeg):
    secrets = {"shop-database": {"dsn": dsn}, "shop-rota": TOKENS}
    with Node(render_everything(), folder, secrets) as node:
        migrate(node)
        secrets["shop-runners"] = pool_secret(folder, dsn)
        assert demand(node, psql, "worker-media") == 0

        (runner,) = node.named("-runner-")
        services = [node.start(pod) for pod in node.pods if pod.program is None and pod is not runner]
        for pod in services:
            for probe in "startupProbe", "readinessProbe", "livenessProbe":
                pod.passes(probe)
        psql(dsn, "SELECT rota.enqueue('greet'), rota.enqueue('count words'), rota.enqueue('copy')")
        assert demand(node, psql, "worker-media") == 1
        assert result(psql, dsn, "greet") == 'done|"hello"'
        assert result(psql, dsn, "count words") == "done|100000"
        assert "Rota" in get(node.resolve("http://shop-rota-console.jobs.svc:8770/login"))[1]

        scaling, token = trigger_of(node, "-runner", "token")
        assert (scaling["authMode"], scaling["targetValue"]) == ("bearer", "2")

        def desired_slots():
            status, body = get(node.resolve(scaling["url"]), token)
            assert status == 200, body
            return json.loads(body)[scaling["valueLocation"]]

        until(lambda: desired_slots() == 1, "the waiting session asks for a runner")
        services.append(node.start(runner))
        runner.passes("readinessProbe")
        # The worker and the runner use different gateways, which forward through the headless Service.
        assert result(psql, dsn, "copy") == 'done|"from the store"'
        assert json.loads(get(node.resolve(scaling["url"]), token)[1])["connectedCloudPool"] == 0

        scraped = set()
        for monitor in node.manifests.of("PodMonitor"):
            (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
            for pod in node.pods:
                if selects(monitor["spec"]["selector"]["matchLabels"], pod.template):
                    token = node.secret(endpoint["authorization"]["credentials"])
                    status, body = get(pod.url(endpoint["port"], endpoint["path"]), token)
                    assert (status, body[:6]) == (200, "# HELP"), pod.name
                    scraped.add(pod.name)
        assert scraped == {pod.name for part in ("-worker-", "-exec-", "-gateway-") for pod in node.named(part)}

        for pod in reversed(services):
            pod.program.signal(signal.SIGTERM)
        assert [pod.program.status() for pod in services] == [0] * len(services)


def use_celery(folder):
    (folder / "app" / "shop.py").write_text((CELERY_EXAMPLE / "shop.py").read_text() + CELERY_ADDITIONS)


@pytest.mark.matrix
@pytest.mark.parametrize("workers", [None, {"all": {}, "schedules": {"command": "rota"}}], ids=["example", "all"])
@pytest.mark.parametrize("command", ["celery", "rota"])
def test_the_celery_example_serves_its_queues_and_drains(folder, migrated_dsn, psql, command, workers):
    use_celery(folder)
    values = yaml.safe_load((CELERY_EXAMPLE / "values.yaml").read_text())
    values["worker"]["command"] = command
    # The tests turn warnings into errors, and Celery warns if it runs as root.
    values["extraEnv"] = [{"name": "PYTHONWARNINGS", "value": "default"}]
    values["workers"] = workers or values["workers"]
    values |= {"metrics": {"enabled": True}, "secrets": {"metrics_token": {"secretName": "shop-rota"}}}
    with Node(render(values=values), folder, {"shop-database": {"dsn": migrated_dsn}, "shop-rota": TOKENS}) as node:
        for pod in [node.start(pod) for pod in node.named("-worker-")]:
            pod.passes("readinessProbe")
        assert result(psql, migrated_dsn, "shop.greet").startswith("done")
        psql(migrated_dsn, """SELECT rota.enqueue_with('shop.hold', '{"args": []}', queue => 'reports')""")
        until((folder / "app" / "started").exists, "the start of the routed task")

        (pod,) = node.named("-worker-all" if workers else "-worker-reports")
        pod.program.signal(signal.SIGTERM)
        until(lambda: get(pod.url("health", "/readyz")) == (503, "draining\n"), "the drain")
        assert pod.probe("livenessProbe") == 200
        assert "rota_database_up" in get(pod.url("metrics", "/metrics"), TOKENS["metrics_token"])[1]
        (folder / "app" / "released").touch()
        assert pod.program.status() == 0
        assert psql(migrated_dsn, "SELECT state, tries FROM rota.jobs WHERE kind = 'shop.hold'") == "done|1"


def test_a_worker_has_the_queues_of_its_entry_and_the_grace_period_of_its_app(folder):
    workers = {"all": {}, "default": {"terminationGracePeriodSeconds": 600}}
    manifests = render(values=SMALLEST | {"workers": workers})
    (folder / "app" / "rota.toml").write_text("[role_concurrency]\ndefault = 3\n")

    def settings_of(name):
        environ = manifests.env(name) | {"ROTA_DSN": f"host={folder}"}
        done = run([sys.executable, "-c", SHOW_SETTINGS], folder=folder / "app", environ=environ)
        assert done.status == 0, done.err
        found = json.loads(done.out)
        assert found[0] + KILL_AFTER_S < manifests.pod(name)["spec"]["terminationGracePeriodSeconds"]
        return found

    assert settings_of("all") == settings_of("default") == [25, [], None]
    use_celery(folder)
    assert settings_of("all") == [3600, ["celery", "night", "reports", "webhooks"], None]
    assert settings_of("default") == [565, ["celery", "default"], 3]
    assert manifests.container("all")["livenessProbe"]["terminationGracePeriodSeconds"] == 60


@pytest.mark.soak
def test_pods_wait_unready_for_the_migration(folder, dsn, psql):
    with Node(render(), folder, {"shop-database": {"dsn": dsn}}) as node:
        (worker,) = node.named("-worker-")
        node.start(worker).passes("livenessProbe")
        worker.program.says("rota migrate")
        assert worker.probe("readinessProbe") == 503
        migrate(node)
        worker.passes("readinessProbe")
        psql(dsn, "SELECT rota.enqueue('greet')")
        assert result(psql, dsn, "greet") == 'done|"hello"'


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("part", "missing", "variable"),
    [
        ("-worker", "shop-database", "ROTA_DSN"),
        ("-console", "shop-database", "ROTA_DSN"),
        ("-gateway-0", "shop-database", "ROTA_DSN"),
        ("-gateway-0", "shop-token", "ROTA_GATEWAY_TOKEN"),
    ],
)
def test_a_missing_secret_gives_one_log_line_and_an_unready_pod(folder, dsn, part, missing, variable):
    values = {"secrets": {"gateway_token": {"secretName": "shop-token"}}, "workers": {"media": {"enabled": False}}}
    secrets = {"shop-database": {"dsn": dsn}, "shop-rota": TOKENS, "shop-token": TOKENS}
    del secrets[missing]
    with Node(render_everything(values=values), folder, secrets) as node:
        (pod,) = map(node.start, node.named(part))
        pod.program.says(variable)
        answer = 503, f"a secret is missing: set {variable} and restart\n"
        until(lambda: get(pod.url("health", "/readyz")) == answer, "the cause")
        assert pod.probe("livenessProbe") == 200
        lines = (pod.program.out + pod.program.err).splitlines()
        assert len([line for line in lines if "settings are read" not in line]) == 1
        assert get(pod.url("metrics" if part == "-worker" else "http", "/healthz"))[0] is None, "its own port is closed"


def test_the_migration_fails_at_once_without_its_secret(folder):
    with Node(render(), folder, {}) as node:
        (pod,) = map(node.start, node.named("-migrate"))
        assert pod.program.status() == 2
        assert "Set ROTA_DSN" in pod.program.err


@pytest.mark.soak
def test_a_django_project_needs_no_app(folder, dsn, psql):
    (folder / "app" / "site_settings.py").write_text(
        'SECRET_KEY = "x"\nINSTALLED_APPS = ["rota.contrib.django"]\nROTA_APP = "shop:app"\n'
        f'DATABASES = {{"default": {{"ENGINE": "django.db.backends.postgresql", "NAME": "a", "HOST": "{folder}"}}}}\n'
    )
    values = SMALLEST | {"app": "", "extraEnv": [{"name": "DJANGO_SETTINGS_MODULE", "value": "site_settings"}]}
    with Node(render(values=values), folder, {"shop-database": {"dsn": dsn}}) as node:
        migrate(node)
        for pod in [node.start(pod) for pod in node.pods if pod.program is None]:
            pod.passes("readinessProbe")
        psql(dsn, "SELECT rota.enqueue('greet')")
        assert result(psql, dsn, "greet") == 'done|"hello"'


@pytest.mark.soak
def test_several_databases_have_their_own_workers_and_share_a_gateway(folder, default_server, psql, ffmpeg):
    values = {
        "database": {"secretName": ""},
        "databases": {name: {"secretName": name} for name in ("eu", "us")},
        "settings": {"console_accounts_database": "us"},
        "workers": {"default": {"enabled": False}},
        "gateway": {"database": "eu", "replicas": 1},
        "execServers": {"enabled": False},
    }
    manifests = render_everything(values=values)
    secrets = {"shop-rota": TOKENS}
    with default_server.database() as eu, default_server.database() as us, Node(manifests, folder, secrets) as node:
        secrets |= {"eu": {"dsn": eu}, "us": {"dsn": us}}
        migrate(node)
        secrets["shop-runners"] = pool_secret(folder, eu)
        for pod in [node.start(pod) for pod in node.pods if pod.program is None]:
            pod.passes("readinessProbe")
        for name in "eu", "us":
            dsn = secrets[name]["dsn"]
            psql(dsn, "SELECT rota.enqueue('copy')")
            assert result(psql, dsn, "copy") == 'done|"from the store"'
            (worker,) = node.named(f"worker-media-{name}")
            metrics = get(worker.url("metrics", "/metrics"), TOKENS["metrics_token"])[1]
            assert f'rota_database_up{{database="{name}"}}' in metrics


@pytest.mark.soak
def test_the_queries_for_keda_count_the_jobs_of_their_workers(folder, dsn, psql):
    odd = "it's \\ odd"
    values = SMALLEST | {
        "settings": {"schema": "order"},
        "worker": {"autoscaling": {"enabled": True}},
        "workers": {
            "all": {"settings": {"limit": 2}},
            "media": {"autoscaling": {"jobsPerReplica": 10}},
            "both": {"roles": ["mail", "media"], "autoscaling": {"jobsPerReplica": 10}},
            "odd": {"autoscaling": {"kinds": [odd, "'); SELECT 1/0; --"]}},
            "small": {"roles": ["all"], "processes": 2, "autoscaling": {"maxReplicas": 1}},
        },
    }
    # One kind has both roles, and must count once.
    (folder / "app" / "rota.toml").write_text('[roles]\nmail = ["copy", "greet"]\n')
    with Node(render(values=values), folder, {"shop-database": {"dsn": dsn}}) as node:
        migrate(node)
        # A worker declares the roles of the kinds.
        (worker,) = node.named("worker-all")
        node.start(worker).passes("readinessProbe")
        until(lambda: psql(dsn, 'SELECT kind FROM "order".declared_kinds'), "the kinds are declared")
        worker.program.signal(signal.SIGTERM)
        assert worker.program.status() == 0
        for kind, count in ("greet", 5), ("copy", 2), (odd, 1):
            psql(dsn, f'SELECT "order".enqueue($${kind}$$) FROM generate_series(1, {count})')
        counts = {name: demand(node, psql, f"worker-{name}") for name in values["workers"]}
        assert counts == {"all": 3, "media": 3, "both": 8, "odd": 1, "small": 2}
        assert trigger_of(node, "worker-small", "connection")[0]["targetQueryValue"] == "2"


@pytest.mark.soak
def test_the_workers_of_a_queue_are_scaled_by_its_jobs_and_run_only_those(folder, migrated_dsn, psql):
    workers = {"fast": {"queues": ["urgent", "eu/mail"], "autoscaling": {"enabled": True}, "settings": {"limit": 5}}}
    secrets = {SMALLEST["database"]["secretName"]: {"dsn": migrated_dsn}}
    with Node(render(values=SMALLEST | {"workers": workers}), folder, secrets) as node:
        psql(migrated_dsn, "SELECT rota.enqueue_with('greet', queue => 'other')")
        assert demand(node, psql, "worker-fast") == 0
        psql(migrated_dsn, "SELECT rota.enqueue('greet'), rota.enqueue_with('greet', queue => 'eu/mail')")
        assert demand(node, psql, "worker-fast") == 1
        node.start(*node.named("worker-fast"))
        assert result(psql, migrated_dsn, "greet") == 'done|"hello"'
        until(lambda: demand(node, psql, "worker-fast") == 0, "the worker's registration")
    assert psql(migrated_dsn, "SELECT queue FROM rota.ended_jobs") == "eu/mail"
    psql(migrated_dsn, "SELECT rota.enqueue_with('greet', queue => 'urgent') FROM generate_series(1, 20)")
    assert demand(node, psql, "worker-fast") == 4
