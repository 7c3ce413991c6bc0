"""Uses every part of release 0.1.0 once. This fills the stored data, and shows the JSON keys, routes and metrics."""

import asyncio
import signal
from contextlib import suppress

import httpx
import psutil

from rota.io.net.loopback import free_port
from rota.objects.io.folder import FolderStore
from tests.compat import interface
from tests.compat.deployment import TOKEN
from tests.integration.programs import until

UPLOAD = ("uploads/grüße 1.txt", b"stored by the release")
EXEC_ROUTES = ("/healthz", "/readyz", "/metrics", "/overview", "/token/upper", "/job")
GATEWAY_ROUTES = (
    "/healthz", "/readyz", "/metrics", "/openapi.json", "/objects/key", "PUT /objects/key", "POST /v1/pair",
    "POST /v1/rotate", "/internal/v1/scaling",
)  # fmt: skip


def play(site):
    """Runs the scenario in a deployment. Returns the interface facts that it saw, and the pool's credential."""
    facts = set()

    def command(name, *args):
        output = site.json(*name.split(), *args)
        facts.update(interface.json_facts(f"json rota {name}", output))
        return output

    def job_id(condition):
        return site.job_ids(condition)[0]

    command("migrate up")
    command("migrate status")
    command("config check")
    store = FolderStore(site.folder / "objects", base_url="http://127.0.0.1")
    asyncio.run(store.write(*UPLOAD, content_type="text/plain"))
    exec_server = site.start_exec_server()
    gateway = site.start_gateway(free_port())

    credential = command("runner credential")["credential"]
    device = command("runner pair", command("runner code", "--org", "acme")["code"])["device_id"]
    command("runner rotate")
    command("runner rename", device, "editing room")
    command("runner disable", "banned")
    command("runner disable", "restored")
    command("runner enable", "restored")
    runner = site.start_pool_runner(credential)

    command("pause", "--tenant", "late", "--note", "asked to wait")
    site.call("shop.py", "add_finished_work")
    metrics_port = free_port()
    worker = site.start(
        "worker", "worker", "shop:app", "--alone", SHOP_RECORDING="1", ROTA_METRICS_PORT=str(metrics_port)
    )
    site.wait_until("count(*) FILTER (WHERE finished_at IS NULL) = 4 AND count(DISTINCT state) = 6 FROM rota.jobs")
    waiting = site.start("caller", "exec", "wait")
    until(lambda: (site.folder / "exec-state" / "running.log").read_text().count("+") == 2, "the second command runs")

    command("slots")
    for name in ("top", "doctor", "admin jobs", "jobs list", "passes list", "pause", "runner list"):
        command(name)
    command("runner audit", "--org", "acme")
    command("jobs show", "--logs", job_id("kind = 'charge'"), job_id("kind = 'invoice'"))
    command("jobs why", job_id("tenant = 'late'"))
    facts |= http_facts("worker", f"http://127.0.0.1:{metrics_port}", ["/metrics"])
    facts |= http_facts("execserver", _with_scheme(site.environ["ROTA_EXEC_ADDRESSES"]), EXEC_ROUTES)
    facts |= http_facts("gateway", site.environ["ROTA_GATEWAY_URL"], GATEWAY_ROUTES)

    # The exec server crashes under a command, restarts, and saves its run times at a clean stop.
    for watchdog in psutil.Process(worker.pid).children():
        watchdog.suspend()  # it would release the job that has to stay leased
        site.callback(_kill, watchdog)
    for program in (worker, exec_server, waiting):
        program.signal(signal.SIGKILL)
        program.status()
    exec_server = site.start_exec_server()
    assert site.rota("exec", "wait", "0").status == 0
    for program in (exec_server, runner, gateway):
        program.signal(signal.SIGTERM)
        assert program.status() == 0, program.err

    site.call("shop.py", "add_open_work")
    spare = str(site.sql("SELECT id FROM rota.enqueue('page', '4')")[0][0])
    command("jobs move", spare, "--priority", "7")
    command("jobs cancel", spare)
    command("jobs retry", spare)
    command("passes pause", "report")
    command("passes resume", "report")
    command("passes run", "cleanup")
    command("pause", "page")
    command("resume", "page")
    return facts | interface.sql_facts(site.sql), credential


def _kill(process):
    with suppress(psutil.NoSuchProcess):
        process.kill()


def _with_scheme(address):
    return address if "://" in address else f"http://{address}"


def http_facts(server, url, routes):
    facts = set()
    with httpx.Client(base_url=url, headers={"Authorization": f"Bearer {TOKEN}"}, trust_env=False, timeout=60) as http:
        for route in routes:
            method, _, path = route.rpartition(" ")
            method = method or "GET"
            response = http.request(method, path)
            facts.add(f"route {server} {method} {path} answers {response.status_code}")
            if path == "/metrics":
                facts |= interface.metric_facts(server, response.text)
            elif path == "/openapi.json":
                facts |= interface.openapi_facts(response.json(), server)
            elif response.headers.get("content-type", "").startswith("application/json"):
                facts |= interface.json_facts(f"json {server} {method} {path}", response.json())
    return facts
