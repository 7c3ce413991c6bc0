"""The statements for spawns and joins, which `SqlSteps` uses. schema/dependencies.sql has the rules."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Any, Final

from rota.io.postgres.statements import Statements
from rota.model.ids import Holder, JobId
from rota.queue.io.rows import STATES, many_jobs
from rota.queue.steps import Dependency, Join, Spawn, StepWrite

JOINS_BYTES_MAX: Final = 8 * 1024 * 1024


async def write_spawns(
    sql: Statements, writes: Sequence[Spawn], *, holder: Holder | None, now: datetime | None
) -> dict[int, Any]:
    """Adds children, and returns the rows of their steps by index in `writes`. A write with a lost lease has none."""
    # The children of a job are added in the order of its steps, which is then their order in the queue.
    ordered = sorted(range(len(writes)), key=lambda index: (writes[index].lease.job_id, writes[index].number))
    # A key may have to wait for another transaction, and must not hold other keys in the meantime.
    groups = [[index for index in ordered if writes[index].job.dedupe is None]]
    groups += [[index] for index in ordered if writes[index].job.dedupe is not None]
    stored: dict[int, Any] = {}
    for group in filter(None, groups):
        spawns = [writes[index] for index in group]
        children, payloads, _ = many_jobs([spawn.job for spawn in spawns])
        rows = await sql.fetch(
            "write_spawns.sql", **_step_columns(spawns), children=children, payloads=payloads, holder=holder, now=now
        )
        stored |= {group[row[0] - 1]: row for row in rows}
    return stored


async def write_joins(
    sql: Statements, writes: Sequence[Join], *, holder: Holder | None, now: datetime | None
) -> dict[int, Any]:
    """Starts or ends joins, which are in the order of their jobs' ids. The result is that of `write_spawns`."""
    jobs = [_array_text(write.jobs) for write in writes]
    raises = [write.raises for write in writes]
    timed = [write.has_timeout for write in writes]
    rows = await sql.fetch(
        "write_joins.sql", **_step_columns(writes), joined=jobs, raises=raises, timed=timed, holder=holder, now=now
    )
    return {row[0] - 1: row for row in rows}


async def read_dependencies(sql: Statements, job_id: JobId, name: str | None) -> list[Dependency]:
    """Returns the jobs of the join `name` in order, or with None those of the job's `after`."""
    return [_dependency(*row) for row in await sql.fetch("dependencies.sql", job_id, name or "")]


async def read_joins(sql: Statements, job_id: JobId) -> dict[str, list[Dependency]]:
    """Returns the jobs of as many joins as fit into `JOINS_BYTES_MAX`, by name."""
    joins: dict[str, list[Dependency]] = {}
    for name, *row in await sql.fetch("joins.sql", job_id, JOINS_BYTES_MAX):
        joins.setdefault(name, []).append(_dependency(*row))
    return joins


def _dependency(awaited_id: JobId, kind: str, state: str | None, *rest: Any) -> Dependency:
    return Dependency(awaited_id, kind, None if state is None else STATES[state], *rest)


def turn_columns(writes: Sequence[StepWrite]) -> dict[str, Any]:
    """Returns the two parameters that a statement passes to the function `add_turns`."""
    return {"turns": [write.turn for write in writes], "after_turns": [write.after_turn for write in writes]}


def _step_columns(writes: Sequence[Spawn | Join]) -> dict[str, Any]:
    return {
        "ids": [write.lease.job_id for write in writes],
        "epochs": [write.lease.epoch for write in writes],
        "names": [write.name for write in writes],
        "numbers": [write.number for write in writes],
        **turn_columns(writes),
    }


def _array_text(ids: Iterable[JobId]) -> str:
    """Returns the text of a `uuid[]`. PostgreSQL has no arrays of arrays that differ in length."""
    return "{" + ",".join(map(str, ids)) + "}"
