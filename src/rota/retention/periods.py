"""Decides how the retention periods of a process change those that the database stores.

Nothing is deleted by a process's own settings. The table `retention_periods` has a row for each period that a process
has asked for, and the longest one applies. While a setting has several rows, their processes keep confirming them. A
permanent process removes a longer one that has gone unconfirmed.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import datetime
from enum import StrEnum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rota.formats.units import DAY_S
from rota.settings.fields import PERIODS, is_set

WHOLE_DATABASE: Final = ""
"""In place of a kind: the data that belongs to no task, and the jobs of tasks that no worker has declared."""
CONFIRM_EVERY_S: Final = 30.0
GAP_S: Final = 3 * CONFIRM_EVERY_S
"""A longer gap between confirmations may have been an outage, in which no other process could confirm either."""
GONE_S: Final = 300.0
"""How long a period outlasts its last process beside a shorter one. It covers a restart or a deployment."""
UPGRADE_WAIT_S: Final = 7 * DAY_S
"""How long after an upgrade no default is stored, because a process with a longer period may not have run yet."""


class Origin(StrEnum):
    """Where a period comes from."""

    TASK = "task"
    SETTING = "setting"
    DEFAULT = "default"
    UPGRADE = "upgrade"
    """Not a period: it marks the time since which periods are stored in a database that already had data."""


class Wish(Struct, frozen=True):
    """The period that a process has for one of `PERIODS` and a kind.

    Attributes:
        may_shorten: Whether it may replace a longer one: the process is permanent, and serves the kind.
        is_applied: Whether a worker of the previous release already deletes by it.
    """

    setting: str
    kind: str
    keep_s: float
    origin: Origin
    may_shorten: bool = False
    is_applied: bool = False


class Period(Struct, frozen=True):
    """A row of `retention_periods`. It has been confirmed without a gap from `since` to `seen_at`."""

    setting: str
    kind: str
    keep_s: float
    origin: Origin
    since: datetime
    seen_at: datetime


def given_s(days: float) -> float | None:
    """Returns the value of one of `PERIODS` in seconds, or None if the program has not set it."""
    return days * DAY_S if is_set(days) else None


def wish(
    setting: str,
    setting_s: float | None,
    *,
    kind: str = WHOLE_DATABASE,
    task_s: float | None = None,
    may_shorten: bool = False,
) -> Wish:
    """Returns the period of a task's option, or else of the setting, or else the default."""
    if task_s is not None:
        return Wish(setting, kind, task_s, Origin.TASK, may_shorten)
    if setting_s is not None:
        return Wish(setting, kind, setting_s, Origin.SETTING, may_shorten)
    return Wish(setting, kind, PERIODS[setting] * DAY_S, Origin.DEFAULT)


def longest(stored: Iterable[Period]) -> dict[tuple[str, str], float]:
    """Returns the periods that apply, by setting and kind. Data without one is not deleted."""
    ordered = sorted(stored, key=lambda row: row.keep_s)
    return {(row.setting, row.kind): row.keep_s for row in ordered if row.origin is not Origin.UPGRADE}


def changes(stored: Iterable[Period], wishes: Iterable[Wish], *, now: datetime) -> tuple[set[Period], set[Period]]:
    """Returns the rows to write and those to delete."""
    rows_of: defaultdict[tuple[str, str], list[Period]] = defaultdict(list)
    awaits_settings = False
    for row in stored:
        if row.origin is Origin.UPGRADE:
            awaits_settings = _age_s(row.since, now) < UPGRADE_WAIT_S
        else:
            rows_of[row.setting, row.kind].append(row)
    written: dict[tuple[str, str, float], Period] = {}
    deleted: set[Period] = set()
    # Defaults come last, because they are stored only where nothing else is.
    for one in sorted(wishes, key=lambda one: one.origin is Origin.DEFAULT):
        rows = rows_of[one.setting, one.kind]
        own = Period(one.setting, one.kind, one.keep_s, one.origin, now, now)
        if one.origin is Origin.DEFAULT:
            # A new task may first run in a shell that lacks its program's settings.
            shared_s = [row.keep_s for row in rows_of[one.setting, WHOLE_DATABASE]]
            own = replace(own, keep_s=max([one.keep_s, *shared_s]))
            # The code is the same in every shell, so this option has been removed from it.
            removed = [row for row in rows if row.origin is Origin.TASK and row.keep_s < one.keep_s]
            deleted.update(removed)
            must_write = len(removed) == len(rows) and (one.is_applied or not awaits_settings)
        else:
            own, must_write = _confirmed(own, rows)
            deleted.update(row for row in rows if _is_replaced(row, one, own))
        if must_write:
            written[own.setting, own.kind, own.keep_s] = own
            rows[:] = [*(row for row in rows if row.keep_s != own.keep_s), own]
    return set(written.values()), {row for row in deleted if (row.setting, row.kind, row.keep_s) not in written}


def _confirmed(own: Period, rows: Sequence[Period]) -> tuple[Period, bool]:
    """Returns a process's row, and whether to write it. A row without rivals needs no confirmation."""
    for row in rows:
        if row.keep_s == own.keep_s and row.origin is not Origin.DEFAULT:
            since = row.since if _age_s(row.seen_at, own.seen_at) <= GAP_S else own.since
            return replace(own, since=since), len(rows) > 1 or row.origin is not own.origin
    return own, True


def _is_replaced(row: Period, one: Wish, own: Period) -> bool:
    if row.keep_s == own.keep_s or (row.keep_s > own.keep_s and not one.may_shorten):
        return False
    if row.origin is Origin.DEFAULT:
        return True
    missed_since = max(row.seen_at, own.since) if row.keep_s > own.keep_s else row.seen_at
    return _age_s(missed_since, own.seen_at) >= GONE_S


def _age_s(time: datetime, now: datetime) -> float:
    return (now - time).total_seconds()
