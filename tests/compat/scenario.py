"""Uses every part of release 0.1.0 once. This fills the stored data."""

import asyncio
import signal
from contextlib import suppress

import psutil

from rota.io.net.loopback import free_port
from rota.objects.io.folder import FolderStore
from tests.integration.programs import until

UPLOAD = ("uploads/grüße 1.txt", b"stored by the release")


def play(site):
    """Runs the scenario in a deployment. Returns the pool's credential."""

    def job_id(condition):
        return site.job_ids(condition)[0]

    site.json("migrate", "up")
    site.json("migrate", "status")
    site.json("config", "check")
    store = FolderStore(site.folder / "objects", base_url="http://127.0.0.1")
    asyncio.run(store.write(*UPLOAD, content_type="text/plain"))
    exec_server = site.start_exec_server()
    gateway = site.start_gateway(free_port())

    credential = site.json("runner", "credential")["credential"]
    device = site.json("runner", "pair", site.json("runner", "code", "--org", "acme")["code"])["device_id"]
    site.json("runner", "rotate")
    site.json("runner", "rename", device, "editing room")
    site.json("runner", "disable", "banned")
    site.json("runner", "disable", "restored")
    site.json("runner", "enable", "restored")
    runner = site.start_pool_runner(credential)

    site.json("pause", "--tenant", "late", "--note", "asked to wait")
    site.call("shop.py", "add_finished_work")
    worker = site.start("worker", "worker", "shop:app", "--alone", SHOP_RECORDING="1")
    site.wait_until("count(*) FILTER (WHERE finished_at IS NULL) = 4 AND count(DISTINCT state) = 6 FROM rota.jobs")
    waiting = site.start("caller", "exec", "wait")
    until(lambda: (site.folder / "exec-state" / "running.log").read_text().count("+") == 2, "the second command runs")

    site.json("slots")
    for name in ("top", "doctor", "admin jobs", "jobs list", "schedules list --in-code", "pause", "runner list"):
        site.json(*name.split())
    site.json("runner", "audit", "--org", "acme")
    site.json("jobs", "show", "--logs", job_id("kind = 'charge'"), job_id("kind = 'invoice'"))
    site.json("jobs", "why", job_id("tenant = 'late'"))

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
    site.json("jobs", "move", spare, "--priority", "7")
    site.json("jobs", "cancel", spare)
    site.json("jobs", "retry", spare)
    site.json("schedules", "pause", "report", "--in-code")
    site.json("schedules", "resume", "report", "--in-code")
    site.json("schedules", "run", "cleanup", "--in-code")
    site.json("pause", "page")
    site.json("resume", "page")
    return credential


def _kill(process):
    with suppress(psutil.NoSuchProcess):
        process.kill()
