"""Formats the results as a Markdown table with a column for each system. This module performs no I/O."""

import operator
import statistics
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from bench.application.systems import QUEUES, SYSTEMS
from bench.report import Sample, medians

COMPARISONS: Final = {"=": operator.eq, "≤": operator.le, "≥": operator.ge}
FASTEST: Final = "fastest"


class Row(NamedTuple):
    """A measure.

    Attributes:
        key: The key of its samples, without the system.
        label: Its description.
        digits: The digits after the decimal point.
        base: The peer by which Rota's value is divided, or the function that selects the best peer.
        target: A comparison and a bound, for the ratio if there is a base, and otherwise for the value.
        combine: Turns the values of the rounds into one.
        variant: The system that is the only peer. `FASTEST` selects the setting of Celery with the highest rate.
        rota: The system that takes the place of Rota beside that variant.
    """

    key: str
    label: str
    digits: int = 0
    base: str | Callable[..., str | None] | None = None
    target: tuple[str, float] | None = None
    combine: Callable[[list[float]], float] = statistics.median
    variant: str | None = None
    rota: str = "rota"


def _switched(name: str, label: str, *, rate_min: float, memory: tuple[str, float] | None = None) -> list[Row]:
    """Returns the rows that compare the Celery project on Rota with the same project on Redis."""
    row = partial(Row, variant="celery", rota=name)
    return [
        row("rate", f"{label}: jobs a second", 1, "celery", ("≥", rate_min)),
        row("failed", "… healthy jobs that fail", target=("=", 0), combine=max),
        row("crash_failed", "… healthy jobs that fail beside a crash, of 50", target=("=", 0), combine=max),
        row("job_cpu", "… worker CPU per job (ms)", 1, "celery"),
        row("job_database_cpu", "… PostgreSQL CPU per job (ms)", 1, "celery"),
        row("urgent_p50", "… an urgent job's wait, p50 (ms)", 0, "celery"),
        row("backlog_mb", "… memory under the backlog (MB)", 0, "celery", memory),
        row("idle_mb", "… idle memory (MB)", 0, "celery", memory),
    ]


_procrastinate: Final = partial(Row, base="procrastinate", variant="procrastinate")
_persistent: Final = partial(Row, digits=1, base="celery", variant="celery_persistent")
ROWS: Final = (
    Row("failed", "Healthy jobs that fail", target=("=", 0), combine=max),
    Row("repeated", "Jobs that succeed twice", target=("=", 0), combine=max),
    Row("crash_failed", "Healthy jobs that fail beside a crash, of 50", target=("=", 0), combine=max),
    Row("rate", "Jobs a second", 1, max, ("≥", 1)),
    Row("rate", "… against Celery at its best setting", 1, "celery", ("≥", 1), variant=FASTEST),
    Row("rate", "… the same with `--pool process`", 1, "celery", ("≥", 1), variant=FASTEST, rota="rota_pool"),
    Row("busy", "Time that the slots are busy (%)"),
    Row("busy", "… with `--pool process`, and Celery's best setting", variant=FASTEST, rota="rota_pool"),
    Row("tail", "Time after the last start (%)", 1),
    Row("job_cpu", "Worker CPU per job (ms)", 1, min),
    Row("job_cpu", "… with `--pool process`, and Celery's best setting", 1, min, variant=FASTEST, rota="rota_pool"),
    Row("job_database_cpu", "PostgreSQL CPU per job (ms)", 1, min),
    Row("urgent_p50", "An urgent job's wait, p50 (ms)", 0, "procrastinate", ("≤", 1)),
    Row("urgent_p50", "… against Celery with a prefetch multiplier of 1", 0, "celery", variant="celery_prefetch"),
    Row("urgent_p95", "An urgent job's wait, p95 (ms)", 0, min),
    Row("urgent_ahead", "Jobs that start during that wait, p50", target=("=", 0)),
    Row("timeouts_mb", "Memory with timeouts (MB)", 0, "celery", ("≤", 1)),
    Row("timeouts_mb", "… against Celery with `gc.freeze()`", 0, "celery", variant="celery_frozen"),
    Row(
        "timeouts_mb",
        "… with a pool of two processes each",
        0,
        "celery",
        ("≤", 1),
        variant="celery_two",
        rota="rota_two",
    ),
    Row("backlog_mb", "Memory under the backlog (MB)", 0, "celery"),
    Row("backlog_mb", "… with `--pool process`", 0, "celery", ("≤", 1), variant="celery", rota="rota_pool"),
    _procrastinate("backlog_mb", "… against Procrastinate, which has no timeouts", target=("≤", 3)),
    _procrastinate("backlog_mb", "… without timeouts on Rota either", target=("≤", 2), rota="rota_no_timeouts"),
    Row("idle_mb", "Idle memory (MB)", 0, "celery", ("≤", 1)),
    Row("idle_mb", "… against Celery with `gc.freeze()`", 0, "celery", variant="celery_frozen"),
    Row("idle_mb", "… against Celery with two processes", 0, "celery", ("≤", 1), variant="celery_two"),
    Row("start_cpu", "CPU to start (s)", 2, "celery", ("≤", 1)),
    Row("start_cpu", "… against Celery with `gc.freeze()`", 2, "celery", variant="celery_frozen"),
    Row("start_cpu", "… against Celery with two processes", 2, "celery", ("≤", 1), variant="celery_two"),
    Row("connections", "Peak connections to PostgreSQL", 0, min, combine=max),
    Row("at_once", "Most jobs at once", combine=max),
    Row("import_app", "Importing the library and creating an app (ms)", 0, "celery", ("≤", 1)),
    Row("import_task", "… and declaring a task", 0, "celery"),
    *_switched("switched", "The Celery project on Rota", rate_min=1, memory=("≤", 1)),
    *_switched("celery_on_rota", "Celery's worker on Rota", rate_min=0.95),
    *(
        row
        for label, name in (
            ("Persistent connections", "rota_persistent"),
            ("Persistent connections, `--pool process`", "rota_pool_persistent"),
            ("Persistent connections, the Celery project on Rota", "switched_persistent"),
            ("Persistent connections, Celery's worker on Rota", "celery_on_rota_persistent"),
        )
        for row in (
            _persistent("rate", f"{label}: jobs a second", rota=name),
            _persistent("job_database_cpu", "… PostgreSQL CPU per job (ms)", rota=name),
            _persistent("connections", "… peak connections to PostgreSQL", digits=0, combine=max, rota=name),
            _persistent("failed", "… healthy jobs that fail", digits=0, base=None, combine=max, rota=name),
        )
    ),
)


def table(samples: Sequence[Sample]) -> str:
    """Returns the table of the measures that have samples."""
    lines = [["Measure", *(name.title() for name in QUEUES), "Ratio", "Target", "Met"]]
    by_key = medians(samples)
    celeries = [
        name
        for name, system in SYSTEMS.items()
        if system.queue == "celery" and not (system.switched or system.persistent)
    ]
    fastest = max(celeries, key=lambda name: by_key.get(f"rate.{name}", 0))
    for row in ROWS:
        variant = fastest if row.variant == FASTEST else row.variant
        if variant is None:
            systems = {queue: queue for queue in QUEUES}
        else:
            systems = {"rota": row.rota, SYSTEMS[variant].queue: variant}
        values = {
            queue: row.combine(rounds)
            for queue, system in systems.items()
            if (rounds := [sample.value for sample in samples if sample.key == f"{row.key}.{system}"])
        }
        if values and (row.variant is None or len(values) == 2):
            cells = [f"{values[name]:,.{row.digits}f}" if name in values else "" for name in QUEUES]
            lines.append([row.label, *cells, *_verdict(row, values)])
    heading, *rows = (f"| {' | '.join(line)} |" for line in lines)
    return "\n".join([heading, "|---" * len(lines[0]) + "|", *rows])


def _verdict(row: Row, values: Mapping[str, float]) -> tuple[str, str, str]:
    """Returns the cells for the ratio, the target and whether it is met."""
    peers = [name for name in values if name != "rota"]
    peer = row.base(peers, key=values.get, default=None) if callable(row.base) else row.base
    if "rota" not in values or (row.base and not values.get(peer)):
        return "", "", ""
    result = values["rota"] / values[peer] if peer else values["rota"]
    ratio = f"{result:.2f} × {peer.title()}" if peer else ""
    if row.target is None:
        return ratio, "", ""
    sign, bound = row.target
    return ratio, f"{sign} {bound}".removeprefix("= "), "yes" if COMPARISONS[sign](result, bound) else "NO"
