"""Distinct types for the IDs that every layer uses, and functions that generate and shorten them."""

import os
from collections import Counter
from collections.abc import Collection, Iterable
from datetime import UTC, datetime, timedelta
from typing import Final, NewType
from uuid import UUID

JobId = NewType("JobId", UUID)
"""The ID of a job. It is a version 7 UUID, so IDs sort by the time at which the jobs were enqueued."""

SHORT_ID: Final = 18
"""The length of an ID's timestamp prefix. Jobs that were enqueued concurrently can share it: see `shortened`."""
_PREFIX_LENGTHS: Final = (SHORT_ID, 23, 36)

BatchId = NewType("BatchId", UUID)
"""The ID of a batch: jobs that were enqueued together, with a follow-up job that runs when all have ended."""

Holder = NewType("Holder", str)
"""The name under which one run of a process holds leases: `host:pid:random`. A host name alone is not unique."""


def new_holder(*, host: str, pid: int) -> Holder:
    """Returns a new holder name. A restarted process gets a different one, even with the same host name and PID."""
    return Holder(f"{host[:100]}:{pid}:{os.urandom(4).hex()}")


def shortened(ids: Collection[JobId], *, others: Iterable[JobId]) -> dict[JobId, str]:
    """Cuts each id after its third group of digits, or later if another of `ids` or `others` has the same prefix."""
    counts = Counter(str(one)[:length] for one in {*ids, *others} for length in _PREFIX_LENGTHS)
    return {one: next(str(one)[:length] for length in _PREFIX_LENGTHS if counts[str(one)[:length]] == 1) for one in ids}


def uuid_v7s(count: int, *, unix_us: int, random_bits: int | None = None) -> list[UUID]:
    """Generates `count` version 7 UUIDs (RFC 9562) that sort in the order of the list.

    They share their random half, which is safe because their timestamps differ.

    Args:
        count: How many IDs to generate, 0 or more.
        unix_us: The timestamp of the first ID, in microseconds since 1970. Each further ID is one microsecond later.
        random_bits: The 62 random bits. By default they come from the operating system.
    """
    tail = 0x8000_0000_0000_0000 | (int.from_bytes(os.urandom(8), "big") >> 2 if random_bits is None else random_bits)
    ids = []
    for us in range(unix_us, unix_us + count):
        head = us // 1000 << 16 | 0x7000 | (us % 1000) * 4096 // 1000
        ids.append(UUID(int=head << 64 | tail))
    return ids


def time_of(job_id: UUID) -> datetime | None:
    """Returns the time in an ID, to the microsecond, or None if the ID is not of version 7."""
    head = job_id.int >> 64
    unix_us = (head >> 16) * 1000 - (-(head & 0xFFF) * 1000 // 4096)
    return datetime.fromtimestamp(0, UTC) + timedelta(microseconds=unix_us) if job_id.version == 7 else None
