"""The probes of gateways, consoles, runners and exec servers, and how every service starts without a secret."""

import asyncio
import json
import signal
import socket

import pytest

from rota import App, Settings
from rota.console.hosting.io.readiness import Readiness
from tests.integration.certificates import make_authority
from tests.integration.health.services import ALIVE, DRAINING, NOT_MIGRATED, READY, UNAVAILABLE, WAITING, get, service
from tests.integration.programs import ROTA, WAIT_S, run_rota, running, until
from tests.integration.rota_calls import SHOP, refused, shop_in
from tests.integration.runners.stand_in_gateway import stand_in

KEYS = {"ROTA_GATEWAY_KEY": "k" * 32, "ROTA_GATEWAY_TOKEN": "t" * 32}
GATEWAY = ("gateway", "--port", "0")
NOT_CONNECTED = (503, "not connected to a gateway")
EXEC = """
[server]
listen = "{host}:0"
{more}

[services.hold]
command = ["sh", "{folder}/hold.sh"]
"""


@pytest.fixture
def folder(tmp_path):
    with shop_in(tmp_path, SHOP) as working_folder:
        yield working_folder


def declare_exec_server(folder, *, host="127.0.0.1", more=""):
    (folder / "exec.toml").write_text(EXEC.format(host=host, more=more, folder=folder))
    (folder / "hold.sh").write_text(f"cd {folder}; touch holding; while [ -e holding ]; do sleep 0.05; done")


@pytest.mark.ci
def test_a_gateway_waits_for_its_database_and_is_unready_in_an_outage(folder, postgres):
    with service(folder, *GATEWAY, ROTA_DSN=postgres.dsn, ROTA_SCHEMA="gateway", **KEYS) as gateway:
        gateway.logged(WAITING)
        assert (gateway.live, gateway.ready) == (ALIVE, UNAVAILABLE)
        postgres.start()
        gateway.becomes(NOT_MIGRATED)
        postgres.migrate("gateway")
        gateway.becomes(READY)
        assert gateway.program.err.count(WAITING) == 2
        port = gateway.own_port()
        postgres.stop()
        gateway.becomes(UNAVAILABLE)
        assert (get(port, "/healthz"), get(port, "/readyz")) == (ALIVE, UNAVAILABLE)
        postgres.start()
        until(lambda: get(port, "/readyz") == READY, "the gateway's own port is ready")
        gateway.stop()


def test_a_waiting_gateway_stops_on_sigterm_and_one_without_a_health_port_exits(folder, postgres):
    with service(folder, *GATEWAY, ROTA_DSN=postgres.dsn, **KEYS) as gateway:
        gateway.logged(WAITING)
        gateway.stop()
        assert len(gateway.events("warning", "error")) == 1
    done = run_rota([*GATEWAY, "--dsn", postgres.dsn], folder=folder, environ={"ROTA_DSN": postgres.dsn, **KEYS})
    refused(done, "does not answer", status=1)
    assert "options and arguments: dsn" in done.err


@pytest.mark.soak
def test_a_console_is_ready_while_its_database_answers(folder, postgres):
    with service(folder, "console", "--port", "0", ROTA_SCHEMA="console", ROTA_DSN=postgres.dsn) as console:
        console.becomes(UNAVAILABLE)
        postgres.start()
        console.becomes(NOT_MIGRATED)
        postgres.migrate("console")
        console.becomes(READY)
        until(lambda: get(console.own_port(), "/readyz") == READY, "the console's own port is ready")
        postgres.stop()
        console.becomes(UNAVAILABLE)
        console.stop()
        assert "Traceback" not in console.program.err


async def test_one_of_several_databases_makes_a_console_ready(migrated_dsn, tmp_path):
    app = App(settings=Settings(databases={"eu": f"host={tmp_path} dbname=absent", "us": migrated_dsn}))
    readiness = Readiness(app)
    async with readiness.checking(), asyncio.timeout(WAIT_S):
        while readiness.unready() is not None:
            await asyncio.sleep(0.02)
        readiness.draining = True
        assert readiness.unready() == "draining"
    await app.stop()


@pytest.mark.soak
def test_a_runner_is_ready_while_it_is_connected(folder, migrated_dsn):
    made = run_rota(["runner", "credential"], folder=folder, environ={"ROTA_DSN": migrated_dsn})
    credential = next(word.rpartition("=")[2] for word in made.out.split() if "rpool_" in word)
    with service(folder, *GATEWAY, name="gateway", ROTA_DSN=migrated_dsn, **KEYS) as gateway:
        environ = {
            "ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{gateway.own_port()}",
            "ROTA_RUNNER_TLS": "development",
            "ROTA_RUNNER_STATE": str(folder / "state"),
            "ROTA_RUNNER_CREDENTIAL": credential,
        }
        with service(folder, "runner", "run", "--pool", **environ) as runner:
            runner.becomes(READY)
            gateway.stop()
            runner.becomes(NOT_CONNECTED)
            runner.stop()


@pytest.mark.ci
async def test_a_runner_is_unready_while_its_sessions_finish(folder):
    job = "0197c0de-0000-7000-8000-000000000001"
    async with stand_in() as gateway:
        environ = {
            "ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{gateway.port}",
            "ROTA_RUNNER_STATE": str(folder / "state"),
            "ROTA_RUNNER_CREDENTIAL": "rpool_secret",
            "ROTA_RUNNER_FLOOR_MIB": "0",
            "ROTA_RUNNER_STOP_GRACE_S": "1h",
        }
        with service(folder, "runner", "run", "--pool", **environ) as runner:
            connection = await gateway.connected()
            assert runner.ready == NOT_CONNECTED
            await connection.welcome()
            await connection.expect("ready")
            await connection.assign(job)
            assert runner.ready == READY
            runner.program.signal(signal.SIGTERM)
            await connection.expect("drain")
            assert (runner.live, runner.ready) == (ALIVE, DRAINING)
            assert (await connection.op(job, "close", {}))["ok"]
            await connection.expect("bye")
            assert await asyncio.to_thread(runner.program.status) == 0


@pytest.mark.soak
def test_an_exec_server_is_unready_for_the_whole_drain(folder):
    declare_exec_server(folder, more="drain_s = 600")
    with service(folder, "execserver") as server:
        server.becomes(READY)
        environ = {"ROTA_EXEC_ADDRESSES": f"127.0.0.1:{server.own_port()}"}
        with running([*ROTA, "exec", "hold"], folder=folder, environ=environ, name="client") as client:
            until((folder / "holding").exists, "the command runs")
            server.program.signal(signal.SIGTERM)
            server.becomes(DRAINING)
            (folder / "holding").unlink()
            assert client.status() == server.program.status() == 0


def test_the_probe_command_checks_a_health_port_and_a_port_with_tls(folder):
    make_authority(folder)
    declare_exec_server(folder, more='tls_cert = "server.pem"\ntls_key = "server.key"')

    def probe(*args, **environ):
        done = run_rota(["probe", *args, "--timeout", "100"], folder=folder, environ=environ)
        return done.status, done.out.strip()

    with service(folder, "execserver") as server, socket.socket() as closed:
        server.becomes(READY)
        closed.bind(("127.0.0.1", 0))
        proxy = f"http://127.0.0.1:{closed.getsockname()[1]}"
        environ = {"ROTA_HEALTH_PORT": str(server.port), "ROTA_EXEC_TOKEN": "", "http_proxy": proxy, "no_proxy": ""}
        assert probe("live", **environ) == (0, "alive")
        assert probe("ready", f"https://127.0.0.1:{server.own_port()}") == (0, "ready")
        status, text = probe("ready", f"127.0.0.1:{server.own_port()}")
        assert status == 1 and "use https://" in text
        assert json.loads(probe("live", "--json", **environ)[1]) == {"passed": True, "answer": "alive"}
        assert probe("live", proxy) == (1, f"not live: no answer from {proxy}/healthz: Connection refused")
        server.stop()
    refused(run_rota(["probe", "live"], folder=folder, environ={}), "ROTA_HEALTH_PORT", status=2)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("args", "environ", "variable"),
    [
        (("worker", "shop", "--processes=2"), {}, "ROTA_DSN"),
        (("worker", "shop", "--alone"), {"ROTA_DSN": ""}, "ROTA_DSN"),
        (("worker", "shop"), {"ROTA_METRICS_TOKEN": ""}, "ROTA_METRICS_TOKEN"),
        (("worker", "shop"), {"ROTA_DSN_EU": ""}, "ROTA_DSN_EU"),
        (("worker", "shop"), {"ROTA_DATABASE": "eu"}, "ROTA_DSN_EU"),
        (GATEWAY, KEYS, "ROTA_DSN"),
        (GATEWAY, {**KEYS, "ROTA_GATEWAY_KEY": "", "ROTA_DSN": "own"}, "ROTA_GATEWAY_KEY"),
        (GATEWAY, {**KEYS, "ROTA_GATEWAY_TOKEN": "", "ROTA_DSN": "own"}, "ROTA_GATEWAY_TOKEN"),
        (("console", "--port", "0"), {}, "ROTA_DSN"),
        (("execserver",), {}, "ROTA_EXEC_TOKEN"),
        (("execserver",), {"ROTA_EXEC_TOKEN": ""}, "ROTA_EXEC_TOKEN"),
        (("runner", "run", "--pool"), {}, "ROTA_RUNNER_CREDENTIAL"),
    ],
)
def test_a_missing_secret_gives_one_line_and_an_unready_process(folder, own_server, args, environ, variable):
    # Only an exec server beyond loopback needs a token. Without one it never opens that address.
    declare_exec_server(folder, host="192.0.2.1")
    environ = {name: own_server.dsn if value == "own" else value for name, value in environ.items()}
    with service(folder, *args, **environ) as waiting:
        waiting.becomes((503, f"a secret is missing: set {variable} and restart"))
        waiting.stop()
        (event,) = waiting.events("warning", "error")
        assert event["variable"] == variable


def test_a_health_port_that_is_taken_is_reported(folder):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        done = run_rota(GATEWAY, folder=folder, environ={"ROTA_HEALTH_PORT": str(taken.getsockname()[1])})
    refused(done, "another program has this port", "ROTA_HEALTH_PORT", status=2)
