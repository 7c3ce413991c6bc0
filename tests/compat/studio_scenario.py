"""Continues `scenario` with the parts that release 0.2.0 added, and leaves their work half-finished."""

import signal
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx

from rota.io.net.loopback import free_port
from tests.integration.programs import ROTA, run, running
from tests.workspace_image import environ_for

PASSWORD = "password of the compatibility tests"
RECORDING = {"STUDIO_RECORDING": "1"}
LOOPBACK = {"ROTA_WEBHOOK_ALLOW_PRIVATE": "127.0.0.1"}
KINDS = "kind IN ('sell', 'remind', 'scene', 'film', 'announce', 'apologize', 'book', 'draft', 'rota.webhook')"


@contextmanager
def receiver(status):
    """Answers webhooks with a status. Yields its URL, and the body and the headers of each request."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            requests.append((self.rfile.read(int(self.headers["Content-Length"])), dict(self.headers)))
            self.send_response(status)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/", requests
        finally:
            server.shutdown()


def play(site, credential):
    """Runs the scenario. Returns the secrets that a user would have kept."""
    site.environ |= LOOPBACK
    url, _ = site.enter_context(receiver(503))
    target = site.json("webhooks", "add", url, "--tenant", "studio", "--event", "film.*")
    added = run([ROTA[0], "studio.py", "add_work"], folder=site.folder, environ=site.environ | RECORDING)
    assert added.status == 0, added.err
    worker = site.start("studio", "worker", "studio:app", **RECORDING)
    site.wait_until(f"count(*) >= 4 FROM rota.ended_jobs WHERE {KINDS}")
    wait_until_suspended(site)
    stop(worker)

    site.json("webhooks", "emit", "film.cut", '{"minutes": 90}', "--tenant", "studio")
    for name in ("show", "deliveries", "log"):
        site.json("webhooks", name, str(target["id"]))
    site.json("jobs", "show", *site.job_ids("kind IN ('sell', 'film', 'announce', 'book')"))
    site.json("jobs", "why", *site.job_ids("kind = 'film'"))

    argv = [*ROTA, "accounts", "add", "ops", "--role", "admin", "--payloads"]
    assert run(argv, folder=site.folder, environ=site.environ, stdin=PASSWORD).status == 0
    site.json("accounts", "add", "guest", "--tenant", "studio", "--no-password")
    token = site.json("accounts", "token", "create", "guest", "--name", "scripts")["secret"]
    headers = {"Authorization": f"Bearer {token}"}
    httpx.get(f"{site.start_console()}/api/jobs", headers=headers, trust_env=False, timeout=60).raise_for_status()

    gateway, runner = site.start_gateway(free_port()), site.start_pool_runner(credential)
    with running([ROTA[0], "studio.py", "use_credits"], folder=site.folder, environ=site.environ) as engine:
        engine.says("session is open", count=2)
        for program in (gateway, runner):
            program.signal(signal.SIGKILL)
            program.status()
    for name in ("runner credits", "errors", "objects list", "webhooks list", "accounts list", "accounts audit"):
        site.json(*name.split())
    return {"api-token": token, "webhook-secret": target["secret"]}


def start_workspace_worker(site, **environ):
    """Starts a worker that runs only the job with a workspace. It needs bubblewrap."""
    (site.folder / "drafts.toml").write_text('role = "drafts"\ncompute_mode = "local"\n[roles]\ndrafts = ["draft"]\n')
    environ |= environ_for("bubblewrap")
    return site.start("drafts", "worker", "studio:app", ROTA_CONFIG="drafts.toml", **environ)


def write_journal(site):
    """Leaves a job that has written to its workspace and waits for a signal."""
    site.sql("SELECT rota.enqueue('draft', 'null')")
    worker = start_workspace_worker(site, **RECORDING)
    wait_until_suspended(site, "kind = 'draft'")
    stop(worker)


def wait_until_suspended(site, kinds=KINDS):
    site.wait_until(f"bool_and(state = 'queued' AND run_after > now() + '5 s') FROM rota.open_jobs WHERE {kinds}")


def stop(worker):
    worker.signal(signal.SIGTERM)
    assert worker.status() == 0, worker.err
