"""Reads which webhook targets hold up their deliveries."""

from rota.io.postgres.database import Database
from rota.queue.job import JobRow
from rota.queue.monitor.facts import TargetFacts
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.overview import EVERYTHING, Viewer
from rota.settings import WEBHOOK_KIND
lazy from rota.queue.monitor.webhook_health import COUNT_MAX, TroubledTarget, TroubledTargets


async def troubled_targets(database: Database, viewer: Viewer = EVERYTHING, *, limit: int = 5) -> TroubledTargets:
    """Returns the viewer's targets that need attention, worst first. A role without the webhook grants gets none."""
    if not await _is_allowed(database):
        return TroubledTargets()
    rows = await monitor_statements(database).fetch("troubled_targets.sql", viewer.tenant, limit, COUNT_MAX)
    targets = []
    total = 0
    for row in rows:
        values = dict(row)
        total = values.pop("total")  # It is the same in every row.
        targets.append(TroubledTarget(**values))
    return TroubledTargets(targets, total)


async def target_facts(database: Database, job: JobRow) -> TargetFacts | None:
    """Returns the target of a webhook delivery's job, or None for another job."""
    if job.kind != WEBHOOK_KIND or not await _is_allowed(database):
        return None
    rows = await monitor_statements(database).fetch("why_webhook.sql", job.id)
    return TargetFacts(**rows[0]) if rows else None


async def _is_allowed(database: Database) -> bool:
    rows = await monitor_statements(database).fetch("may_read_webhooks.sql")
    return bool(rows[0]["allowed"])
