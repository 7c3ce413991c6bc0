"""The keys for which jobs wait, as `rota keys`, the console and the API show them."""

import shlex
from datetime import datetime
from typing import Final, Literal
from uuid import UUID

from msgspec import Struct

from rota.formats.hints import ROTA
from rota.queue.conditions import KeyLimit, describe_limit

KEYS_SHOWN: Final = 20
KEYS_MAX: Final = 100


class KeyHold(Struct, frozen=True):
    """Something that holds a key, until the time `until` if that is known.

    `reason` is `leased` or `queued` for an open job, `failed` for one that blocks its order key, `stopping` for a
    cancelled one that may still run, `backoff` for one that has held its key back, and `rate` if that is used up.
    """

    reason: str
    job_id: UUID | None
    until: datetime | None
    words: str


class KeyBacklog(Struct, frozen=True):
    """An order key or a limit key, and the due jobs that wait for it.

    Unless `exact`, more than `waiting` jobs may wait. `first_id` is the next of them, and the limits are those of that
    job. `held_by` names at most five jobs of each sort.
    """

    type: Literal["order", "limit"]
    key: str
    waiting: int
    exact: bool
    oldest_wait_s: float | None
    first_id: UUID | None
    concurrency: int | None
    rate_count: int | None
    rate_s: float | None
    held_by: list[KeyHold]

    @property
    def rule(self) -> str:
        """What the key allows: `in order`, or `3 at once`."""
        return describe_limit(self.concurrency, self.rate_count, self.rate_s) or "in order"


class KeyBacklogs(Struct, frozen=True):
    """Keys, the longest backlog first. If `sampled`, so many jobs have keys that short backlogs may be missing."""

    keys: list[KeyBacklog]
    sampled: bool


def describe_change(limit: KeyLimit, changed: int) -> str:
    """Formats the outcome of a change to a key's limit."""
    if limit.rate:
        words = describe_limit(limit.concurrency, limit.rate.count, limit.rate.per_s)
    else:
        words = describe_limit(limit.concurrency, None, None)
    if changed == 0:
        outcome = f"All jobs of the key {limit.key} already had"
    elif changed == 1:
        outcome = f"1 job of the key {limit.key} got"
    else:
        outcome = f"{changed:,} jobs of the key {limit.key} got"
    return f"{outcome} the limit of {words}. Jobs that are enqueued later bring their own limit."


def limit_command(key: str, option: str) -> str:
    """Formats the command that changes a key's limit. A key such as `-100123` must not be read as an option."""
    quoted = shlex.quote(key)
    if key.startswith("-"):
        return f"{ROTA} keys limit {option} -- {quoted}"
    return f"{ROTA} keys limit {quoted} {option}"
