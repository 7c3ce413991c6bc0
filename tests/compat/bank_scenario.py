"""Continues `studio_scenario` with the parts that release 0.3.0 added, and leaves their work half-finished."""

from tests.compat.studio_scenario import stop, wait_until_suspended
from tests.workspace_image import environ_for

RECORDING = {"BANK_RECORDING": "1"}
KINDS = "kind IN ('post', 'quote', 'notify', 'statement', 'chat', 'loan', 'transfer', 'advert')"


def play(site):
    site.call("bank.py", "add_work")
    worker = start_worker(site, "bank", "--queue", "default", **RECORDING)
    site.wait_until(f"count(DISTINCT kind) = 3 FROM rota.ended_jobs WHERE state = 'done' AND {KINDS}")
    site.wait_until("count(*) = 2 FROM rota.ended_jobs WHERE kind = 'post'")
    site.wait_until("count(*) = 1 FROM rota.steps WHERE name = 'signature'")
    wait_until_suspended(site, "kind IN ('chat', 'loan', 'transfer')")
    stop(worker)

    site.call("bank.py", "add_late_work")
    site.json("jobs", "send", "--key", "chat:zoë", "say", "unread")
    site.json("jobs", "cancel", *site.job_ids("kind = 'transfer'"))
    site.json("jobs", "show", *site.job_ids(KINDS))
    site.json("jobs", "why", site.job_ids("kind = 'post'")[-1])
    site.json("schedules", "pause", "yearly")
    site.json("schedules", "list")
    site.json("limit", "notify", "--fleet-limit", "3", "--rate", "100/m")
    site.json("limit")


def start_workspace_worker(site, **environ):
    """Starts a worker that runs only the job with a workspace. It needs bubblewrap."""
    environ |= environ_for("bubblewrap")
    return start_worker(site, "adverts", "--role", "adverts", ROTA_COMPUTE_MODE="local", **environ)


def write_journal(site):
    """Leaves a job that has run a command in its workspace and waits for a signal."""
    site.sql("SELECT rota.enqueue('advert', '{}')")
    worker = start_workspace_worker(site, **RECORDING)
    site.wait_until("count(*) = 2 FROM rota.steps WHERE name = 'review'")
    wait_until_suspended(site, "kind = 'advert'")
    stop(worker)


def start_worker(site, name, *args, **environ):
    """Starts a worker that leaves the open webhook deliveries alone."""
    return site.start(name, "worker", "bank:app", *args, ROTA_WEBHOOK_LIMIT="0", **environ)
