"""Continues `mill_scenario` with the failed jobs whose retries release 0.7.0 plans, and with a refused call."""

from tests.compat.studio_scenario import stop

KINDS = "kind IN ('stay', 'repay', 'welcome', 'set_price', 'inspect_rooms', 'wash', 'wake', 'host_party')"
POSTPONED = "cancelled queued\n1 1\n0 0"
"""What `postpone_call` prints."""


def play(site):
    site.call("inn.py", "add_work")
    server = start_exec_server(site, "no-such-washer")
    worker = start_worker(site, INN_RECORDING="1")
    site.wait_until(f"count(*) = 7 FROM rota.ended_jobs WHERE {KINDS}")
    site.call("inn.py", "raise_price")
    site.wait_until("count(*) = 2 FROM rota.ended_jobs WHERE kind = 'set_price'")
    site.wait_until("count(refused_at) = 1 FROM rota.failing_machines WHERE service = 'wash'")
    site.json("slots")
    for program in (worker, server):
        stop(program)

    failed = site.sql(f"SELECT kind FROM rota.jobs WHERE state = 'failed' AND {KINDS} ORDER BY kind")
    assert failed == [("inspect_rooms",), ("set_price",), ("stay",), ("wash",)]
    assert site.call("inn.py", "postpone_call") == POSTPONED
    site.json("jobs", "show", *site.job_ids(KINDS))
    site.json("jobs", "retry", *site.job_ids("kind = 'stay'"), "--restart", "--dependents", "--dry-run")
    site.json("jobs", "retry", "--failed", "--queue", "inn", "--dry-run")


def start_exec_server(site, program):
    (site.folder / "inn.toml").write_text(f'[services.wash]\ncommand = ["{program}"]\n')
    return site.start_exec_server("--config", "inn.toml")


def start_worker(site, **environ):
    """Starts a worker that leaves the open webhook deliveries alone."""
    return site.start("inn", "worker", "inn:app", "--queue", "inn", ROTA_WEBHOOK_LIMIT="0", **environ)
