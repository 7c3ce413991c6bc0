"""The shapes: what else is in the database while a worker runs a few jobs. To add one, add an entry to `SHAPES`."""

from collections.abc import Mapping
from typing import NamedTuple

SIZES = (1000, 10_000)
"""How many other rows there are in the first and in the second count."""
OWN_JOBS = 30
"""How many jobs are added for the worker before each count."""
NOT_CELERY = ("own limit", "shared slots")
ALL_WORKERS = (*NOT_CELERY, "celery")
FUTURE = "now() + interval '1 day'"


class Shape(NamedTuple):
    """Rows are given as SQL expressions by column, in which `i` is the row's number.

    By default, a row is a due job of the task `send`. The worker's own jobs are newer than the others.

    Attributes:
        others: The rows that grow tenfold. The worker may run them too, as far as it gets.
        own: The jobs that the worker must run.
        queues: The worker's queues, or none for all. Its tasks are declared in the queue `default`.
        task_options: The options of the task `send`.
        table: The table of the other rows.
        setup: A statement that runs before the worker starts.
        settle_s: How long the worker gets to set the other rows aside.
        workers: The keys of `WORKERS` in workers.py to which the shape applies.
        limits: For the workers that docs/reference/limits.md exempts from the rule, how many buffers each thousand
            other rows may add.
    """

    others: Mapping[str, str]
    own: Mapping[str, str] = {}
    queues: tuple[str, ...] = ()
    task_options: Mapping[str, object] = {}
    table: str = "open_jobs"
    setup: str = ""
    settle_s: float = 0.0
    workers: tuple[str, ...] = ALL_WORKERS
    limits: Mapping[str, float] = {}


def paused(scope: str, name: str) -> str:
    if scope == "queue":
        return f"INSERT INTO rota.queue_pauses (name, paused_by, paused_at) VALUES ('{name}', 'test', now())"
    return f"INSERT INTO rota.pauses (scope, name, paused_by, paused_at) VALUES ('{scope}', '{name}', 'test', now())"


MAIL = {"queue": "'mail'"}
BULK = {"queue": "'bulk'"}
CUSTOMER = {"queue": "'customer' || i"}
MAIL_AND_ALERTS = {"queue": "CASE WHEN mod(i, 2) = 0 THEN 'mail' ELSE 'alerts' END"}
ENDED = {"state": "'done'", "place": "'worker'", "finished_at": "now()", "lease_epoch": "1", "tries": "1"}

SHAPES = {
    "another queue of the task": Shape(BULK, own=MAIL, queues=("mail",)),
    "another queue with a higher priority": Shape(BULK | {"priority": "1"}, own=MAIL, queues=("mail",)),
    "another queue beside two of the worker": Shape(BULK, own=MAIL, queues=("alerts", "mail")),
    "another queue beside the default queue": Shape(BULK, queues=("default",), limits=dict.fromkeys(ALL_WORKERS, 45)),
    "the default queue of the task": Shape({}, own=MAIL, queues=("mail",)),
    "another queue of a task with a fleet limit": Shape(
        BULK, own=MAIL, queues=("mail",), task_options={"fleet_limit": 10}, workers=NOT_CELERY
    ),
    "another queue with newer jobs": Shape(
        BULK | {"run_after": "now()", "created_at": "now()"}, own=MAIL, queues=("mail",)
    ),
    "another task": Shape({"kind": "'unknown'", "queue": "'bulk'"}),
    "another task in the same queue": Shape(
        MAIL | {"kind": "'unknown'"}, own=MAIL, queues=("mail",), limits={"celery": 20}
    ),
    "a paused task": Shape({"kind": "'task1'"}, setup=paused("kind", "task1"), limits={"celery": 20}),
    "a paused tenant": Shape({"tenant": "'late'"}, setup=paused("tenant", "late"), settle_s=12),
    "a paused queue": Shape(BULK, queues=("default", "bulk"), setup=paused("queue", "bulk"), settle_s=12),
    "future jobs": Shape({"run_after": FUTURE}),
    "future jobs with a higher priority": Shape({"run_after": FUTURE, "priority": "1"}),
    "priorities of future jobs": Shape({"run_after": FUTURE, "priority": "i"}, limits=dict.fromkeys(ALL_WORKERS, 45)),
    "priorities of due jobs": Shape({"priority": "-i"}),
    "tenants of due jobs": Shape({"tenant": "'tenant' || i", "priority": "-1"}),
    "tenants that take turns": Shape(
        {"tenant": "'tenant' || i"}, own={"tenant": "'a' || i"}, task_options={"fair": True}, workers=NOT_CELERY
    ),
    "tenants of future jobs": Shape(
        {"tenant": "'tenant' || i", "run_after": FUTURE},
        own={"tenant": "'a' || i"},
        task_options={"fair": True},
        workers=NOT_CELERY,
    ),
    "queues of due jobs": Shape(CUSTOMER, own=MAIL, workers=NOT_CELERY),
    "queues that the worker names": Shape(
        {"queue": "'customer' || i / 20"}, own=MAIL, queues=("mail", *(f"customer{number}" for number in range(501)))
    ),
    "queues of a task with a fleet limit": Shape(
        CUSTOMER, own=MAIL, task_options={"fleet_limit": 5}, workers=NOT_CELERY
    ),
    "queues of tenants that take turns": Shape(
        CUSTOMER | {"tenant": "'tenant' || i"}, own=MAIL, task_options={"fair": True}, workers=NOT_CELERY
    ),
    "queues of future jobs": Shape(CUSTOMER | {"run_after": FUTURE}, own=MAIL_AND_ALERTS, workers=NOT_CELERY),
    "queues of another task": Shape(CUSTOMER | {"kind": "'unknown'"}, own=MAIL_AND_ALERTS, workers=NOT_CELERY),
    "another task in two queues": Shape(
        MAIL_AND_ALERTS | {"kind": "'unknown'"}, own=MAIL_AND_ALERTS, queues=("alerts", "mail"), workers=NOT_CELERY
    ),
    "queues of other workers": Shape({"queue": "'customer' || i"}, own=MAIL, queues=("mail",)),
    "history": Shape(ENDED, table="ended_jobs"),
}
