"""Job ids on the command line: how lists shorten them, and how commands look a shortened one up."""

import re
from collections.abc import Sequence
from typing import Final
from uuid import UUID

from rota.errors import JobNotFound, SettingsError
from rota.ids import JobId, shortened
from rota.io import terminal
from rota.io.postgres.database import Database
from rota.queue.io.store import Store
from rota.queue.job import JobRow
from rota.queue.monitor.io.queries import MonitorQueries

PREFIX_DIGITS_MIN: Final = 8


async def for_list(database: Database, ids: Sequence[JobId]) -> dict[JobId, str]:
    """Returns each id as a list prints it: a prefix that no other job has on a terminal, and the whole id in a pipe."""
    if terminal.is_piped():
        return {job_id: str(job_id) for job_id in ids}
    return shortened(ids, others=await MonitorQueries(database).adjacent_ids(ids))


async def find(store: Store, text: str) -> JobRow:
    """Returns the one job whose id is, or begins with, `text`."""
    rows = await store.show(*id_range(text), limit=2)
    if not rows:
        raise JobNotFound(f"There is no job {text}. It may have been deleted after its retention period.")
    if len(rows) > 1:
        examples = " and ".join(str(row.id) for row in rows)
        raise SettingsError(f"More than one job begins with {text}, such as {examples}: give more digits.")
    return rows[0]


def id_range(text: str) -> tuple[JobId, JobId]:
    """Returns the lowest and the highest id that begin with `text`, which may be quoted as `jq` prints it."""
    digits = text.strip().strip("\"'{}").lower().replace("-", "")
    if not re.fullmatch(rf"[0-9a-f]{{{PREFIX_DIGITS_MIN},32}}", digits):
        raise SettingsError(f"Invalid job id {text!r}: give the id, or at least its first {PREFIX_DIGITS_MIN} digits.")
    return JobId(UUID(digits.ljust(32, "0"))), JobId(UUID(digits.ljust(32, "f")))
