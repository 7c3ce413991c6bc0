"""Continues `club_scenario` with the resting machines, labels, warnings and bindings that release 0.6.0 added."""

from rota.io.net.loopback import free_port
from tests.compat.studio_scenario import stop, wait_until_suspended

KINDS = "kind IN ('grind', 'harvest', 'sift', 'bakery.bake')"


def play(site):
    site.call("bakery.py", "bind")
    site.call("bakery.py", "send")
    site.call("mill.py", "add_work")

    gateway = site.start_gateway(free_port())
    broken = start_exec_server(site, "false")
    worker = start_worker(site, "mill,stones")
    site.wait_until("count(*) = 3 FROM rota.machine_failures WHERE service = 'grind'")
    wait_until_suspended(site, "kind IN ('grind', 'harvest', 'sift')")
    for program in (worker, broken, gateway):
        stop(program)

    # The same calls succeed on another server, so the first one rests.
    sound = start_exec_server(site, "true")
    site.sql("UPDATE rota.open_jobs SET run_after = now() WHERE kind = 'grind' RETURNING id")
    worker = start_worker(site, "stones")
    site.wait_until("count(*) = 3 FROM rota.ended_jobs WHERE kind = 'grind'")
    site.wait_until("count(*) = 1 FROM rota.failing_machines WHERE service = 'grind' AND resting_since IS NOT NULL")
    for program in (worker, sound):
        stop(program)
    site.json("jobs", "show", "--logs", *site.job_ids(KINDS))


def start_exec_server(site, command):
    (site.folder / "mill.toml").write_text(f'[services.grind]\ncommand = ["{command}"]\n')
    return site.start_exec_server("--config", "mill.toml")


def start_worker(site, queues):
    """Starts a worker that leaves the open webhook deliveries alone."""
    return site.start("mill", "worker", "mill:app", "--queue", queues, ROTA_WEBHOOK_LIMIT="0")
