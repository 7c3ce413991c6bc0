"""The checks of `rota doctor` for sequences and indexes.

Their findings are notes, because deployments depend on the exit status that a database with these faults has.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rota.queue.monitor.health import Check, Level

BLOAT_FACTOR: Final = 10
"""How many times larger than its entries a bloated index is. Page splits and ordinary churn explain two to four."""
ENTRY_OVERHEAD_BYTES: Final = 16
"""The header, the line pointer and the average padding of an index entry."""
INDEX_BYTES_MIN: Final = 500_000
"""A smaller index is not worth a statement in the advice."""
BLOAT_BYTES_MIN: Final = 5_000_000
"""The total size from which bloated indexes are reported. A spike of 100,000 jobs leaves at least 8 MB."""


@dataclass(frozen=True, slots=True)
class SequenceHealth:
    """One sequence. Names are quoted for SQL.

    Attributes:
        highest: The SQL aggregate for the highest value of it that `table` holds.
        lags: Whether it is below that value, or `None` if this user may not read both.
    """

    name: str
    table: str
    highest: str
    lags: bool | None


@dataclass(frozen=True, slots=True)
class IndexHealth:
    """One index. See health_indexes.sql."""

    name: str
    size_bytes: int
    table_rows: int | None
    key_bytes: int
    abandoned: bool

    @property
    def bloated(self) -> bool:
        """Whether it is far larger than an entry for every row of its table."""
        if self.abandoned or self.table_rows is None:
            return False
        needed_bytes = self.table_rows * (self.key_bytes + ENTRY_OVERHEAD_BYTES)
        return self.size_bytes > max(INDEX_BYTES_MIN, BLOAT_FACTOR * needed_bytes)


def examine_sequences(sequences: Sequence[SequenceHealth]) -> Iterator[Check]:
    """Reports the sequences that are behind their tables. The advice never moves a sequence back."""
    checked = [one for one in sequences if one.lags is not None]
    lagging = [one for one in checked if one.lags]
    if lagging:
        statements = " ".join(
            f"SELECT setval('{one.name}', greatest({one.highest}, nextval('{one.name}'))) FROM {one.table};"  # noqa: S608
            for one in lagging
        )
        names = ", ".join(one.name for one in lagging)
        words = (
            "these sequences lag behind their tables, as after logical replication, so inserts can fail and counts "
            f"can be wrong: {names}"
        )
        yield Check("sequences", Level.NOTE, words, f"As the schema's owner, run: {statements}")
    if len(checked) < len(sequences):
        yield Check(
            "sequences", Level.OK, f"{len(checked)} of {len(sequences)} checked; the schema's owner can check all"
        )
    elif not lagging:
        yield Check("sequences", Level.OK, "none lags behind its table")


def examine_indexes(indexes: Sequence[IndexHealth]) -> Iterator[Check]:
    """Reports bloated indexes, and the copies that an interrupted rebuild has left."""
    abandoned = [one.name for one in indexes if one.abandoned]
    if abandoned:
        statements = " ".join(f"DROP INDEX CONCURRENTLY {name};" for name in abandoned)
        yield Check(
            "indexes",
            Level.NOTE,
            "an interrupted REINDEX has left invalid indexes, which can slow down writes",
            f"As the schema's owner, outside a transaction, run: {statements}",
        )
    bloated = [one for one in indexes if one.bloated]
    size_bytes = sum(one.size_bytes for one in bloated)
    if size_bytes >= BLOAT_BYTES_MIN:
        statements = " ".join(f"REINDEX INDEX CONCURRENTLY {one.name};" for one in bloated)
        yield Check(
            "indexes",
            Level.NOTE,
            f"{size_bytes / 1e6:,.0f} MB of indexes are mostly empty, as after a spike of jobs",
            f"Workers may keep running. As the schema's owner, outside a transaction, run: {statements}",
        )
    elif not abandoned:
        yield Check("indexes", Level.OK, "no bloat found")
