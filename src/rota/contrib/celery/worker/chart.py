"""Applies an entry of the Helm chart's `workers` to a Celery app. The chart cannot tell which kind of app it runs."""

from typing import Any

from rota.contrib.celery.settings import default_queue
from rota.queue.declarations.queues import ALL_ROLES, DEFAULT_QUEUE, roles_of
from rota.settings import Settings
from rota.settings.loading import chart_variables


def queues(celery: Any, settings: Settings) -> list[str]:
    """Returns the queues of the entry, or none outside the chart."""
    if "_ROTA_CHART" not in chart_variables():
        return []
    if ALL_ROLES not in (names := roles_of(settings)):
        return [*names, celery.conf.task_default_queue] if DEFAULT_QUEUE in settings.role else list(names)
    scheduled = [(entry.get("options") or {}).get("queue") for entry in celery.conf.beat_schedule.values()]
    routed = map(default_queue, list(celery.tasks.values()))
    return [getattr(one, "name", one) for one in (*celery.amqp.queues.consume_from, *routed, *scheduled) if one]


def stop_grace_s() -> float | None:
    """Returns the time that a pod with its own `terminationGracePeriodSeconds` leaves to running tasks."""
    return float(chart_variables().get("_ROTA_CHART_GRACE_S", "0")) or None
