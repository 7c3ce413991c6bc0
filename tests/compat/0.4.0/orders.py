"""The Celery application of Rota 0.4.0. Adapt it to changes of the interface, but never its stored data."""

import json
import os
import sys
from datetime import date

from celery import Celery, chain, chord
from celery.schedules import crontab

ORIGIN = "recorded" if "DEPOT_RECORDING" in os.environ else "new"

app = Celery("orders", broker="redis://")
app.conf.update(
    broker_transport="rota.contrib.celery:Transport",
    result_backend="rota.contrib.celery:Backend",
    result_expires=None,
    task_default_queue="orders",
    beat_schedule={"yearly": {"task": "orders.note", "schedule": crontab(0, 8, "*", 1, 1), "args": ["beat"]}},
)


@app.task(name="orders.note")
def note(value):
    return [value, ORIGIN]


def add_work():
    """Leaves a result, half a chord, half a chain and a waiting task, if no worker serves the queue `later`."""
    note.apply_async(["finished"], task_id="finished")
    note.apply_async([date(2026, 3, 1)], task_id="waiting", queue="later", priority=3)
    chord([note.s(1), note.s(2).set(queue="later")])(note.s().set(task_id="chord"))
    chain(note.s("first"), note.s().set(queue="later"), note.s().set(task_id="chain"))()


def revoke():
    """Leaves a revoked task that no worker has reported to Celery."""
    note.apply_async(["unwanted"], task_id="revoked", queue="later").revoke()


def print_results():
    results = {name: app.AsyncResult(name) for name in ("finished", "waiting", "chord", "chain", "revoked")}
    for result in results.values():
        result.get(timeout=100, interval=0.05, propagate=False)
    print(
        json.dumps(
            {name: each.result if each.successful() else each.state for name, each in results.items()}, default=repr
        )
    )


if __name__ == "__main__":
    globals()[sys.argv[1]]()
