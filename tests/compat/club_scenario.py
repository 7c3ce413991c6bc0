"""Continues `depot_scenario` with the notes on values that release 0.5.0 added, and leaves its work half-finished."""

from tests.compat.studio_scenario import stop, wait_until_suspended

KINDS = "kind IN ('bill', 'tariff', 'enrol')"


def play(site):
    site.call("club.py", "add_work")
    worker = start_worker(site, "club")
    site.wait_until("count(*) = 1 FROM rota.steps WHERE name = 'admitted'")
    wait_until_suspended(site, "kind = 'enrol'")
    stop(worker)
    site.json("jobs", "show", *site.job_ids(KINDS))


def start_worker(site, queues, **environ):
    """Starts a worker that leaves the open webhook deliveries alone."""
    return site.start("club", "worker", "club:app", "--queue", queues, ROTA_WEBHOOK_LIMIT="0", **environ)
