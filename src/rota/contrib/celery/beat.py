"""Runs `beat_schedule` in the workers, with Celery's own schedule classes.

One process holds each entry, and the database has the time of its last run. A `celery beat` process takes the entries
from the workers for as long as it runs, because its scheduler may be named only on its command line.
"""

import functools
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Any, Final
from uuid import uuid4

from celery import signals
from celery.beat import PersistentScheduler, Scheduler

from rota.contrib.celery.broker import broker_of, sent_once, uses_rota
from rota.errors import RotaError
from rota.io import patches
from rota.io.logs.log import get_logger

RENEW_S: Final = 3.0
HOLD_S: Final = 10.0
"""How long the entries of a killed worker wait for another one."""
BEAT_HOLD_S: Final = 60.0
"""The same for `celery beat`, which keeps its entries through a restart."""

log = get_logger("rota.worker")


def runs_in_workers(celery: Any) -> bool:
    """Returns whether the app leaves its schedules to Celery's default scheduler."""
    scheduler = celery.conf.beat_scheduler
    name = scheduler.replace(":", ".") if isinstance(scheduler, str) else scheduler
    return name in ("celery.beat.PersistentScheduler", "celery.beat.Scheduler", PersistentScheduler, Scheduler)


class SharedScheduler(Scheduler):
    """The entries of `beat_schedule`, as one worker or one `celery beat` shares them with the others."""

    def __init__(self, app: Any, *, in_worker: bool = True) -> None:
        super().__init__(app)
        self.install_default_entries(self.schedule)
        self._broker, self._holder, self._in_worker = broker_of(app.connection_for_write()), uuid4(), in_worker
        self._check_at: dict[str, float] = {}

    def hold(self, entries: Iterable[Any], for_s: float) -> list[Any]:
        """Takes or renews entries, and returns the rows of those that this process holds."""
        tasks = {str(entry.name): entry.task for entry in entries}
        return self._broker.fetch(
            "hold_schedules.sql", list(tasks), list(tasks.values()), self._holder, for_s, self._in_worker
        )

    def tick(self) -> float:
        """Sends the entries that are due. Returns the seconds until the next call."""
        held = {row["name"]: row for row in self.hold(self.schedule.values(), HOLD_S)}
        self._check_at = {name: self._check_at.get(name, 0.0) for name in held}
        for entry in self.schedule.values():
            if (name := str(entry.name)) in held and self._check_at[name] <= (now := time.monotonic()):
                self._check_at[name] = now + min(self._send_if_due(entry, held[name]), self.max_interval)
        return min([RENEW_S, *(at - time.monotonic() for at in self._check_at.values())])

    def _send_if_due(self, entry: Any, row: Any) -> float:
        try:
            is_due, next_s = _is_due(entry.schedule, row["last_run_at"])
        except Exception:
            log.exception("a Celery schedule failed", name=entry.name)
            return BEAT_HOLD_S
        if is_due:
            with self.sending(row):
                self.apply_entry(entry)
        return next_s if isinstance(next_s, int | float) else float(self.max_interval)

    @contextmanager
    def sending(self, row: Any) -> Iterator[None]:
        """Records the run that the block sends. If two processes send the same run, one job is added."""
        now_s = time.time()
        with sent_once(f"beat:{row['next_run']}"):
            yield
            self._broker.fetch("ran_schedule.sql", row["name"], row["task"], row["next_run"], now_s, self._in_worker)


def _is_due(schedule: Any, last_run_at: datetime) -> Any:
    """Asks a schedule on its own clock, which may have another time zone than the app, or none."""
    elapsed, now = datetime.now(UTC) - last_run_at, schedule.now()
    return schedule.is_due(last_run_at.astimezone(now.tzinfo) if now.tzinfo else now - elapsed)


@functools.cache
def coordinate_with_workers() -> None:
    """Makes a scheduler of `celery beat` hold its entries, and skip the runs that a worker sent while it was down."""
    patches.install(Scheduler, "apply_async", _coordinated, reason="send each scheduled run once", takes=["entry"])


def _coordinated(send: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(send)
    def apply_async(scheduler: Any, entry: Any, *args: Any, **options: Any) -> Any:
        shared = None if isinstance(scheduler, SharedScheduler) else _take_entries(scheduler.app)
        if shared is None or entry.name not in shared.schedule:
            return send(scheduler, entry, *args, **options)
        (row,) = shared.hold([entry], BEAT_HOLD_S)
        if row["ran_in_worker"] and not _is_due(entry.schedule, row["last_run_at"])[0]:
            return None
        with shared.sending(row):
            return send(scheduler, entry, *args, **options)

    return apply_async


@signals.beat_init.connect(dispatch_uid=__package__)
def _on_beat_init(sender: Any, **_: Any) -> None:
    coordinate_with_workers()
    _take_entries(sender.app)


@functools.cache
def _take_entries(celery: Any) -> SharedScheduler | None:
    if not (uses_rota(celery) and runs_in_workers(celery)):
        return None
    shared = SharedScheduler(celery, in_worker=False)

    def renew() -> None:
        while True:
            with suppress(RotaError):
                shared.hold(shared.schedule.values(), BEAT_HOLD_S)
            time.sleep(BEAT_HOLD_S / 4)

    threading.Thread(target=renew, name="rota-celery-beat", daemon=True).start()
    return shared
