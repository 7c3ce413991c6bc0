"""Answers Celery's remote control from the database, in the process that sends the command."""

import json
import signal
from collections.abc import Mapping, Sequence
from typing import Any, Final

from celery import platforms, states
from celery.backends.base import DisabledBackend
from celery.utils.functional import maybe_list

from rota.contrib.celery.broker import Broker
from rota.errors import SettingsError
from rota.io.postgres.statements import Statements
from rota.queue.io.statements import queue_statements
from rota.queue.metadata import as_revoked
from rota.queue.servers import SEEN_EVERY_S

REVOKED_S: Final = 3 * 3600.0
"""How long an ID stays revoked, as in Celery. A queued task is cancelled at once, however late it is due."""
ANSWERS_S: Final = 2 * SEEN_EVERY_S
"""How long after its last registration a worker still counts as answering."""
PURGE_JOBS: Final = 1000
"""How many jobs a purge cancels in one transaction."""
COMMANDS: Final = ("revoke", "ping", "active", "registered")


def answer(broker: Broker, command: Mapping[str, Any], celery_apps: Sequence[Any]) -> list[dict[str, Any]]:
    """Carries out a command, and returns the reply of each node. The workers of one host are one node."""
    method, arguments = command["method"], command["arguments"]
    if method not in COMMANDS:
        raise SettingsError(
            f"Rota does not support Celery's remote control command {method!r}, only {', '.join(COMMANDS)}. "
            "Use rota jobs, rota top, rota pause or rota limit instead."
        )
    reply: Any = {"ok": _revoke(broker, arguments, celery_apps) if method == "revoke" else "pong"}
    hosts = {row["host"]: row for row in broker.fetch("hosts.sql", ANSWERS_S)} if "reply_to" in command else {}
    replies = []
    for node in command["destination"] or [f"celery@{host}" for host in hosts]:
        if (host := hosts.get(node.rpartition("@")[2])) is None:
            continue
        if method == "registered":
            reply = [kind for kind in host["kinds"] if not kind.startswith(("celery.", "rota."))]
        elif method == "active":
            reply = [_info(job, node, safe=arguments.get("safe")) for job in broker.fetch("active.sql", host["host"])]
        replies.append({node: reply})
    return replies


def _info(job: Mapping[str, Any], node: str, *, safe: bool | None) -> dict[str, Any]:
    arguments = {name: job[name] if safe else json.loads(job[name]) for name in ("args", "kwargs")}
    route = {"exchange": "", "routing_key": job["queue"], "priority": abs(job["priority"]), "redelivered": False}
    return {
        "id": job["task_id"], "name": job["kind"], "type": job["kind"], **arguments, "hostname": node,
        "time_start": job["started_at"].timestamp(), "acknowledged": job["acknowledged"], "delivery_info": route,
        "worker_pid": None,
    }  # fmt: skip


def _revoke(broker: Broker, arguments: Mapping[str, Any], celery_apps: Sequence[Any]) -> str:
    ids, terminate = sorted(set(map(str, maybe_list(arguments["task_id"]) or ()))), bool(arguments.get("terminate"))
    if terminate and platforms.signals.signum(arguments.get("signal") or "TERM") in (signal.SIGUSR1, signal.SIGUSR2):
        raise SettingsError(f"Rota cannot send {arguments['signal']} to a task. Without signal=, it kills the task.")
    broker.fetch("set.sql", [f"revoked:{task_id}" for task_id in ids], b"", REVOKED_S)
    jobs = broker.run(lambda sql: _cancel(sql, "lock_tasks.sql", ids, running=terminate, reason="Revoked"))
    running = {job["execution_id"] for job in jobs if job["state"] == "leased"}
    # A worker announces each cancelled job, but a task that was never sent has none.
    for backend in (app.backend for app in celery_apps if not isinstance(app.backend, DisabledBackend)):
        for task_id in ids:
            if task_id not in running and backend.get_state(task_id) in (states.PENDING, states.RETRY):
                backend.mark_as_revoked(task_id, "revoked")
    return f"tasks {', '.join(ids)} flagged as revoked"


def purge(broker: Broker, queue: str) -> int:
    """Cancels the queued Celery tasks of a queue, and returns their number."""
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
        ids = sorted(job["id"] for job in jobs if running or job["state"] == "queued")
        await queue_statements(sql.database).fetch("cancel.sql", ids, reason, None, False, conn=conn)
        for job in (job for job in jobs if job["state"] == "leased" and not running):
            # It may finish, but not run again.
            await sql.fetch("set_metadata.sql", job["id"], as_revoked(job["trace"]), conn=conn)
    return jobs
