"""Job ids on the command line: how lists shorten them, and how commands look a shortened one up."""

import asyncio
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from uuid import UUID

from rota.app import App
from rota.cli.each_database import covered
from rota.errors import JobNotFound, RotaError, SettingsError
from rota.io import terminal
from rota.io.postgres.database import Database
from rota.model.ids import JobId, shortened
from rota.queue.job import Dedupe, JobRow, Scope
lazy from rota.queue.io.store import Store
lazy from rota.queue.monitor.io.queries import MonitorQueries

PREFIX_DIGITS_MIN: Final = 8
SELECT_ADVICE: Final = "Give whole ids of one database, or select it with --database NAME."


async def for_list(database: Database, ids: Sequence[JobId]) -> dict[JobId, str]:
    """Returns each id as a list prints it: a prefix that no other job has on a terminal, and the whole id in a pipe."""
    if terminal.is_piped():
        return {job_id: str(job_id) for job_id in ids}
    return shortened(ids, others=await MonitorQueries(database).adjacent_ids(ids))


async def find(store: Store, text: str) -> JobRow:
    """Returns the one job whose id is, or begins with, `text`. Failing that, `text` may be its execution ID."""
    rows = []
    with suppress(SettingsError):
        rows = await store.show(*id_range(text), limit=2)
    if not rows:
        job_id = await store.by_execution(text.strip().strip("\"'"))
        rows = await store.show(*id_range(str(job_id or text)), limit=2)
    if not rows:
        raise _not_found(text)
    if len(rows) > 1:
        examples = " and ".join(str(row.id) for row in rows)
        raise SettingsError(f"More than one job begins with {text}, such as {examples}: give more digits.")
    return rows[0]


async def database_with(app: App, texts: Sequence[str]) -> str | None:
    """Returns the name of the database that has all these jobs, or None if there is no choice to make."""
    names = covered(app.settings)
    if len(names) < 2 or not texts:
        return None
    ranges = [id_range(text) for text in texts]
    found: dict[str, set[str]] = {text: set() for text in texts}
    failures: dict[str, RotaError] = {}

    async def search(name: str) -> None:
        try:
            store = await app.on(name)._store()
            for text, bounds in zip(texts, ranges, strict=True):
                if await store.show(*bounds, limit=1):
                    found[text].add(name)
        except RotaError as error:
            failures[name] = error

    await asyncio.gather(*map(search, names))
    for text, (low, high) in zip(texts, ranges, strict=True):
        # The first digits may also be those of a job in the database that did not answer.
        is_prefix = low != high
        if failures and (is_prefix or not found[text]):
            name = min(failures)
            raise RotaError(f"Cannot look for job {text} in the database {name}: {failures[name]} {SELECT_ADVICE}")
        if not found[text]:
            raise _not_found(text)
    homes = sorted(set().union(*found.values()))
    if len(homes) > 1:
        raise SettingsError(f"Jobs of several databases match ({', '.join(homes)}). {SELECT_ADVICE}")
    return homes[0]


async def holder_of(app: App, key: str) -> JobId:
    """Returns the one job that holds a key, in any scope and in the databases that the command covers. Stops `app`."""
    found: list[JobId] = []
    try:
        programs = [app.on(name) for name in covered(app.settings) if name is not None]
        for program in programs or [app]:
            await program.start()
            for scope in Scope:
                # A throttle needs a window, although the search ignores it.
                window_s = 1 if scope is Scope.THROTTLE else None
                job = await program.find(Dedupe(key, scope, window_s=window_s))
                if job is not None:
                    found.append(job.id)
    finally:
        await app.stop()
    if not found:
        raise JobNotFound(f"No job holds the key {key!r}. A job holds a key of the queued scope only until it starts.")
    if len(found) > 1:
        raise SettingsError(
            f"Several jobs hold the key {key!r}, in different scopes or databases: {', '.join(map(str, found))}. "
            "Give the id of one."
        )
    return found[0]


def _not_found(text: str) -> JobNotFound:
    return JobNotFound(f"There is no job {text}. It may have been deleted after its retention period.")


def id_range(text: str) -> tuple[JobId, JobId]:
    """Returns the lowest and the highest id that begin with `text`, which may be quoted as `jq` prints it."""
    digits = text.strip().strip("\"'{}").lower().replace("-", "")
    if not re.fullmatch(rf"[0-9a-f]{{{PREFIX_DIGITS_MIN},32}}", digits):
        raise SettingsError(f"Invalid job id {text!r}: give the id, or at least its first {PREFIX_DIGITS_MIN} digits.")
    lowest = UUID(digits.ljust(32, "0"))
    highest = UUID(digits.ljust(32, "f"))
    return JobId(lowest), JobId(highest)
