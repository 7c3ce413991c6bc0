"""Retention: how long ended jobs are kept, by kind and by whether they failed.

Every worker applies the periods that `rota.retention.periods` has stored for all kinds.
Pruning resumes each rule where it last stopped, to avoid scanning the deleted range again.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Final

from msgspec import Struct

from rota.retention.periods import WHOLE_DATABASE

SCAN_ROWS: Final = 20_000
"""Roughly the most ended jobs that one statement scans. A kind with a short retention is mixed among all others."""


class Rule(Struct, frozen=True):
    """The jobs that one statement deletes: of `kinds`, or of all kinds but `others`; either failed or not."""

    kinds: tuple[str, ...] | None
    failed: bool
    keep_s: float
    others: tuple[str, ...] = ()


class Pruned(Struct, frozen=True):
    """The result of one pruning statement.

    Attributes:
        removed: The number of jobs deleted.
        before: Unless the limit was reached, all of the rule's jobs that ended before this time are gone.
        more: Whether later jobs are also old enough, but were not scanned.
    """

    removed: int
    before: datetime
    more: bool


def rules(periods: Mapping[tuple[str, str], float], *, declared: Iterable[str] = ()) -> list[Rule]:
    """Returns the pruning rules, one for each distinct period. No job matches more than one.

    Args:
        periods: The stored periods, by setting and kind.
        declared: The kinds of all workers. One without a period is spared, because its worker has yet to store that.
    """
    kinds = sorted({*declared, *(kind for _, kind in periods)} - {WHOLE_DATABASE})
    found = []
    for failed in (False, True):
        usual_s = _keep_s(periods, WHOLE_DATABASE, failed=failed)
        groups: defaultdict[float | None, list[str]] = defaultdict(list)
        for kind in kinds:
            groups[_keep_s(periods, kind, failed=failed)].append(kind)
        groups.pop(usual_s, None)
        if usual_s is not None:
            found.append(Rule(None, failed, usual_s, tuple(sorted(kind for one in groups.values() for kind in one))))
        found += [Rule(tuple(group), failed, keep_s) for keep_s, group in groups.items() if keep_s is not None]
    return found


def _keep_s(periods: Mapping[tuple[str, str], float], kind: str, *, failed: bool) -> float | None:
    """Failed jobs are kept at least as long as the others."""
    keep_s, failed_s = periods.get(("keep_days", kind)), periods.get(("keep_failed_days", kind))
    if not failed:
        return keep_s
    return None if keep_s is None or failed_s is None else max(keep_s, failed_s)
