"""Revokes and purges Celery's tasks in the database, from the process that sends the command."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from celery import platforms
from celery.utils.functional import maybe_list

from rota.contrib.celery.broker import Broker
from rota.contrib.celery.remote_control.revoked_results import mark_as_revoked
from rota.errors import SettingsError
from rota.io.native import signals
from rota.io.postgres.statements import Statements
from rota.queue.arguments.metadata import as_revoked
from rota.queue.io.statements import queue_statements

REVOKED_S: Final = 3 * 3600.0
"""How long an ID stays revoked, as in Celery. A queued task is cancelled at once, however late it is due."""
PURGE_JOBS: Final = 1000
"""How many jobs a purge cancels in one transaction."""


def _signal_number(given: str | int) -> int:
    """Celery knows only the signals of the sender's system, and Windows has no SIGKILL."""
    name = "SIG" + str(given).upper().removeprefix("SIG")
    return signals.number_of(name) or int(platforms.signals.signum(given))


def revoke(broker: Broker, arguments: Mapping[str, Any], celery_apps: Sequence[Any]) -> str:
    """Carries out the command `revoke`, and returns the text of the reply."""
    ids, terminate = sorted(set(map(str, maybe_list(arguments["task_id"]) or ()))), bool(arguments.get("terminate"))
    number = _signal_number(arguments.get("signal") or "TERM") if terminate else 0
    if number in map(signals.number_of, ("SIGUSR1", "SIGUSR2")) and any(
        job["state"] == "leased" and not job["gets_commands"] for job in broker.fetch("lock_tasks.sql", ids)
    ):
        raise SettingsError(
            f"rota worker cannot send {arguments['signal']} to a task. Use another signal, or celery worker."
        )
    broker.fetch("set.sql", [f"revoked:{task_id}" for task_id in ids], b"%d" % number, REVOKED_S)
    jobs = broker.run(lambda sql: _cancel(sql, "lock_tasks.sql", ids, running=terminate, reason="Revoked"))
    running = {job["execution_id"] for job in jobs if job["state"] == "leased"}
    # A worker announces each cancelled job, but a task that was never sent has none.
    for app in celery_apps:
        mark_as_revoked(app.backend, [task_id for task_id in ids if task_id not in running])
    return f"tasks {', '.join(ids)} flagged as revoked"


def purge(broker: Broker, queue: str) -> int:
    """Cancels the queued Celery tasks and plain messages of a queue, and returns their number."""
    purged, more = 0, True
    while more:
        jobs = broker.run(
            lambda sql: _cancel(sql, "lock_queued.sql", queue, PURGE_JOBS, running=False, reason="Purged")
        )
        purged, more = purged + len(jobs), len(jobs) == PURGE_JOBS
    return purged


async def _cancel(sql: Statements, name: str, *args: Any, running: bool, reason: str) -> list[Any]:
    """Cancels the jobs that a statement locks, so that none can start in between. Returns its rows."""
    async with sql.database.transaction() as conn:
        jobs = await sql.fetch(name, *args, conn=conn)
        ids = sorted(job["id"] for job in jobs if job["state"] == "queued" or (running and not job["gets_commands"]))
        await queue_statements(sql.database).fetch("cancel.sql", ids, reason, None, False, conn=conn)
        # These may finish, but not run again.
        spared = {job["id"]: job for job in jobs if job["state"] == "leased" and job["id"] not in ids}
        if spared:
            traces = [as_revoked(job["trace"]) for job in spared.values()]
            await sql.fetch("set_metadata.sql", list(spared), traces, conn=conn)
    return jobs
