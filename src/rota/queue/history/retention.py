"""Retention: how long ended jobs are kept, by kind and by whether they failed.

Each application stores the retention of its own kinds, and every worker applies the rules of all applications, so that
none deletes what another wants to keep. Pruning resumes each rule where it last stopped, to avoid scanning the deleted
range again.
"""

from collections.abc import Iterable
from datetime import datetime
from typing import Final

from msgspec import Struct

SCAN_ROWS: Final = 20_000
"""Roughly the most ended jobs that one statement scans. A kind with a short retention is mixed among all others."""


class Keep(Struct, frozen=True):
    """The retention of a kind's ended jobs and of its failed jobs, in seconds. None uses the app's setting."""

    kind: str
    keep_s: float | None = None
    keep_failed_s: float | None = None


class Rule(Struct, frozen=True):
    """The jobs that one statement deletes: of `kind`, or of all kinds but `others`; either failed or not failed."""

    kind: str | None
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


def rules(keeps: Iterable[Keep], *, keep_s: float, keep_failed_s: float, spared: Iterable[str] = ()) -> list[Rule]:
    """Returns the pruning rules. The result is deterministic, and no job matches more than one rule.

    Args:
        keeps: The kinds that have their own retention, each listed once.
        keep_s: The default retention.
        keep_failed_s: The default retention of failed jobs. They are kept at least as long as other jobs.
        spared: The kinds to which those defaults do not apply.
    """
    own = sorted(keeps, key=lambda keep: keep.kind)
    kinds = tuple(sorted({*spared, *(keep.kind for keep in own)}))
    found = [
        Rule(None, False, keep_s, kinds),
        Rule(None, True, max(keep_s, keep_failed_s), kinds),
    ]
    for keep in own:
        kept_s = keep_s if keep.keep_s is None else keep.keep_s
        failed_s = keep_failed_s if keep.keep_failed_s is None else keep.keep_failed_s
        found += [Rule(keep.kind, False, kept_s), Rule(keep.kind, True, max(kept_s, failed_s))]
    return found
