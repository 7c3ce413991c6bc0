"""Continues `bank_scenario` with the parts that release 0.4.0 added, and leaves their work half-finished."""

from tests.compat.studio_scenario import stop, wait_until_suspended

RECORDING = {"DEPOT_RECORDING": "1"}
KINDS = "kind IN ('ship', 'count_stock', 'label', 'orders.note')"


def play(site):
    site.json("pause", "--queue", "returns", "--note", "stocktaking")
    site.call("depot.py", "add_work")
    site.call("orders.py", "add_work")
    workers = start_workers(site, "orders", **RECORDING)
    site.wait_until("count(*) = 3 FROM rota.ended_jobs WHERE kind = 'orders.note'")
    site.wait_until("count(*) = 2 FROM rota.steps WHERE name = 'pickup'")
    site.wait_until("count(*) = 1 FROM rota.celery_schedules")
    wait_until_suspended(site, "kind IN ('ship', 'count_stock')")
    for worker in workers:
        stop(worker)

    site.call("orders.py", "revoke")
    site.json("jobs", "show", *site.job_ids(KINDS))
    site.json("keys", "limit", "carrier", "--concurrency", "2")
    for name in ("keys list", "pause", "top"):
        site.json(*name.split())


def start_workers(site, celery_queues, **environ):
    """Starts a worker for each of the two programs. They leave the open webhook deliveries alone."""
    environ |= {"ROTA_WEBHOOK_LIMIT": "0"}
    return (
        site.start("depot", "worker", "depot:app", "--queue", "depot,returns", **environ),
        site.start("orders", "worker", "orders:app", "--queue", celery_queues, **environ),
    )
