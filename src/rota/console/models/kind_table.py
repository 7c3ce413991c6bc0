"""Searches, sorts and shortens the Overview's table of kinds."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final, Literal

from rota.console.models.overview import KindCounts

KINDS_SHOWN: Final = 40
"""The most kinds on the page until the user asks for all. It bounds the work of each live update."""

Column = Literal[
    "kind", "running", "due", "oldest", "scheduled", "suspended", "retrying", "done", "failed", "cancelled", "expired"
]
_FIELDS: Final = {"running": "started", "due": "waiting", "oldest": "oldest_waiting_s", "scheduled": "only_scheduled"}
"""The columns whose name differs from their attribute of `StateCounts`."""


@dataclass(frozen=True, slots=True)
class KindTable:
    """The rows to show, out of `matches` that the search found. The `failing` and `paused` kinds are marked."""

    rows: list[KindCounts]
    matches: int
    failing: Collection[str]
    paused: Collection[str | None]


def kind_table(
    kinds: Sequence[KindCounts],
    *,
    failing: Collection[str],
    paused: Collection[str | None],
    search: str | None,
    sort: Column | None,
    reverse: bool,
    show_all: bool,
) -> KindTable:
    """Selects from `kinds`, which are in alphabetical order. Numbers sort from the largest, unless `reverse`.

    Without `sort`, the troubled and the busiest kinds are selected. The troubled ones come first, and the order is
    otherwise alphabetical, so that rows stay in place between updates.
    """

    def trouble(row: KindCounts) -> tuple[bool, ...]:
        return row.no_worker, row.kind in failing, row.jobs.retrying > 0, row.kind in paused

    def interest(row: KindCounts) -> tuple[int, ...]:
        return *trouble(row), row.jobs.running + row.jobs.waiting, row.jobs.failed, row.jobs.done

    words = (search or "").casefold().split()
    found = [row for row in kinds if all(word in row.kind.casefold() for word in words)]
    limit = None if show_all else KINDS_SHOWN
    if sort is None:
        selected = {row.kind for row in sorted(found, key=interest, reverse=True)[:limit]}
        rows = sorted((row for row in found if row.kind in selected), key=trouble, reverse=True)
    elif sort == "kind":
        rows = found[::-1] if reverse else found
    else:
        rows = sorted(found, key=lambda row: getattr(row.jobs, _FIELDS.get(sort, sort)) or 0, reverse=not reverse)
    return KindTable(rows[:limit], len(found), failing, paused)
