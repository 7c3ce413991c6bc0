"""`SqlSteps`, the steps and signals of jobs in PostgreSQL.

Writes of one type share a statement, whichever jobs they belong to. Suspending a job and `rota.Again` are part of
`release.sql`. schema/steps.sql has the rules for signals.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import asyncpg
import msgspec

from rota.errors import JobNotFound, SignalRefused
from rota.io.postgres.statements import Statements
from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.arguments.wakes import wake_result
from rota.queue.io.dependencies import read_dependencies, read_joins, turn_columns, write_joins, write_spawns
from rota.queue.payloads.noted import with_its_notes
from rota.queue.steps import (
    LOST_WRITE,
    NEVER,
    NOT_IN_DUMP,
    ROLLED_BACK,
    Begin,
    Close,
    Dependency,
    Discard,
    Failed,
    Interrupt,
    Join,
    Order,
    Probe,
    RaceWrite,
    Receive,
    Rejected,
    Restore,
    SetRivals,
    Sleep,
    Spawn,
    Step,
    StepState,
    StepType,
    StepWrite,
    StoredSteps,
    Succeeded,
    Uncommitted,
    Wait,
    unstored_step,
)

WAIT_S_MAX: Final = 5000 * 365 * 86400.0
"""A longer sleep, timeout or backoff is cut to this, so that it ends at a time that Python can represent."""

LEASE_LOST: Final = Rejected()

_SHORT_RESULT: Final = 2000
"""A longer result is not worth escaping for add_steps.sql."""
_EARLIEST: Final = datetime(1970, 1, 1, tzinfo=UTC)
_TYPES: Final = {one.value: one for one in StepType}
_STATES: Final = {one.value: one for one in StepState}

_Writer = Callable[[Sequence[Any], datetime | None], Awaitable[list[Step | Rejected]]]
"""Stores writes of one type, which are in the order of their jobs' ids and name no step twice."""


class SqlSteps:
    """`Store.steps`. With a `holder`, only its leases can write. `now` replaces the database's clock in tests."""

    def __init__(self, sql: Statements, holder: Holder | None) -> None:
        self._sql = sql
        self._holder = holder

    async def load(self, job_id: JobId, *, signals: bool = True, now: datetime | None = None) -> StoredSteps:
        """Returns all steps of an open or ended job.

        Without `signals`, it omits those that no wait has received. A run does not need them.
        """
        rows = await self._sql.fetch("steps.sql", job_id, now, signals)
        steps = [step_from_row(row[:-1]) for row in rows if row[1] is not None]
        return StoredSteps(steps, rows[0][0], has_transactions=any(row[-1] for row in rows))

    async def ended(self, job_id: JobId) -> frozenset[str]:
        """Returns the names of a job's steps that have ended."""
        ((names,),) = await self._sql.fetch("ended_steps.sql", job_id)
        return frozenset(names)

    async def write(self, writes: Sequence[StepWrite], *, now: datetime | None = None) -> list[Step | Rejected]:
        """Stores writes of any jobs, and returns each step as it is stored afterwards, in the same order.

        A step that has ended, or that has another type than the write, is returned unchanged. If this raises, some
        writes may be stored, and all can be repeated.
        """
        common = [
            one
            for one in writes
            if type(one) is Succeeded
            and one.tries == 1
            and len(one.result) <= _SHORT_RESULT
            and one.xact is None
            and one.notes is None
            and one.missed_turn is None
        ]
        if common and len({(one.lease.job_id, one.name) for one in common}) == len(writes):
            return await _write_or_reject(self._add, common, now)
        return await self._write_by_type(writes, now)

    async def _add(self, writes: Sequence[Succeeded], now: datetime | None) -> list[Step | Rejected]:
        given = [
            (
                str(one.lease.job_id),
                one.lease.epoch,
                one.name,
                one.number,
                one.ran_s,
                one.result,
                one.turn,
                one.after_turn,
            )
            for one in writes
        ]
        text = msgspec.json.encode(sorted(given)).decode()
        ((at, added),) = await self._sql.fetch("add_steps.sql", text, self._holder, now)
        step, done = StepType.STEP, StepState.DONE
        stored: list[Step | Rejected] = [
            Step(
                name,
                step,
                done,
                number,
                result,
                1,
                None,
                None,
                epoch,
                at - timedelta(0, ran_s),
                at,
                turn=turn,
                after_turn=after_turn,
            )
            for _, epoch, name, number, ran_s, result, turn, after_turn in given
        ]
        if len(added) < len(writes):
            known = set(added)
            left = [index for index, one in enumerate(given) if one[0] + one[2] not in known]
            for index, other in zip(left, await self._write_by_type([writes[n] for n in left], now), strict=True):
                stored[index] = other
        return stored

    async def _write_by_type(self, writes: Sequence[StepWrite], now: datetime | None) -> list[Step | Rejected]:
        stored: list[Step | Rejected] = [LEASE_LOST] * len(writes)
        writers: tuple[tuple[Any, _Writer], ...] = (
            (Begin, self._begin),
            (Restore, self._restore),
            ((Succeeded, Failed), self._record),
            ((Sleep, Wait), self._write_waits),
            (Spawn, self._spawn),
            (Join, self._join),
            (Order, self._order),
            (Interrupt, self._interrupt),
            (Discard, self._discard),
            (RaceWrite, self._race),
            # Last, because an abandonment may return an earlier message.
            (Receive, self._receive),
        )
        for positions in _rounds(writes):
            for types, writer in writers:
                if chosen := [position for position in positions if isinstance(writes[position], types)]:
                    steps = await _write_or_reject(writer, [writes[position] for position in chosen], now)
                    for position, step in zip(chosen, steps, strict=True):
                        stored[position] = step
        return stored

    async def _begin(self, writes: Sequence[Begin], now: datetime | None) -> list[Step | Rejected]:
        rows = await self._sql.fetch(
            "begin_steps.sql",
            ids=[write.lease.job_id for write in writes],
            epochs=[write.lease.epoch for write in writes],
            names=[write.name for write in writes],
            numbers=[write.number for write in writes],
            after_turns=[write.after_turn for write in writes],
            missed_turns=[write.missed_turn for write in writes],
            holder=self._holder,
            now=now,
        )
        return _in_order({row[0] - 1: row for row in rows}, len(writes))

    async def _restore(self, writes: Sequence[Restore], _now: datetime | None) -> list[Step | Rejected]:
        given = [
            msgspec.structs.asdict(write.step) | {"id": str(write.lease.job_id), "epoch": write.lease.epoch}
            for write in writes
        ]
        rows = await self._sql.fetch("restore_steps.sql", msgspec.json.encode(given).decode(), self._holder)
        written = {row["position"] for row in rows}
        return [write.step if position in written else LEASE_LOST for position, write in enumerate(writes, 1)]

    async def _record(self, writes: Sequence[Succeeded | Failed], now: datetime | None) -> list[Step | Rejected]:
        stored: list[Step | Rejected] = [LEASE_LOST] * len(writes)
        unchanged: list[int] = []
        for row in await self._sql.fetch("record_steps.sql", **record_parameters(writes, holder=self._holder, now=now)):
            position = row[0] - 1
            if row[1] is None:
                unchanged.append(position)
            else:
                stored[position] = recorded_step(writes[position], row)
        if unchanged:
            # This needs a statement of its own, because the earlier write may have committed during the first one.
            ids, names = [writes[n].lease.job_id for n in unchanged], [writes[n].name for n in unchanged]
            for row in await self._sql.fetch("named_steps.sql", ids, names, now):
                stored[unchanged[row[0] - 1]] = step_from_row(row)
        return stored

    async def _write_waits(self, writes: Sequence[Sleep | Wait], now: datetime | None) -> list[Step | Rejected]:
        rows = await self._sql.fetch(
            "write_waits.sql",
            ids=[write.lease.job_id for write in writes],
            epochs=[write.lease.epoch for write in writes],
            names=[write.name for write in writes],
            numbers=[write.number for write in writes],
            types=[StepType.SLEEP if isinstance(write, Sleep) else StepType.WAIT for write in writes],
            due_in_s=[
                _bounded(write.duration_s or 0.0 if isinstance(write, Sleep) else write.timeout_s) for write in writes
            ],
            due_at=[_until(write) for write in writes],
            holder=self._holder,
            now=now,
            **turn_columns(writes),
        )
        return _in_order({row[0] - 1: row for row in rows}, len(writes))

    async def _spawn(self, writes: Sequence[Spawn], now: datetime | None) -> list[Step | Rejected]:
        return _in_order(await write_spawns(self._sql, writes, holder=self._holder, now=now), len(writes))

    async def _join(self, writes: Sequence[Join], now: datetime | None) -> list[Step | Rejected]:
        return _in_order(await write_joins(self._sql, writes, holder=self._holder, now=now), len(writes))

    async def _order(self, writes: Sequence[Order], now: datetime | None) -> list[Step | Rejected]:
        rows = await self._sql.fetch(
            "order_steps.sql",
            ids=[write.lease.job_id for write in writes],
            epochs=[write.lease.epoch for write in writes],
            names=[write.name for write in writes],
            numbers=[write.number for write in writes],
            types=[write.called for write in writes],
            **turn_columns(writes),
            abandoned=[write.abandoned for write in writes],
            holder=self._holder,
            now=now,
        )
        return _in_order({row[0] - 1: row for row in rows}, len(writes))

    async def _receive(self, writes: Sequence[Receive], now: datetime | None) -> list[Step | Rejected]:
        # Concurrent receives of a job get their messages in the order of the calls.
        order = sorted(range(len(writes)), key=lambda index: (writes[index].lease.job_id, writes[index].number))
        ordered = [writes[index] for index in order]
        rows = await self._sql.fetch(
            "write_receives.sql",
            ids=[write.lease.job_id for write in ordered],
            epochs=[write.lease.epoch for write in ordered],
            names=[write.name for write in ordered],
            numbers=[write.number for write in ordered],
            topics=[write.topic for write in ordered],
            timeouts_s=[_bounded(write.timeout_s) for write in ordered],
            **turn_columns(ordered),
            holder=self._holder,
            now=now,
        )
        return _in_order({order[row[0] - 1]: row for row in rows}, len(writes))

    async def _discard(self, writes: Sequence[Discard], now: datetime | None) -> list[Step | Rejected]:
        rows = await self._sql.fetch(
            "discard_values.sql",
            ids=[write.lease.job_id for write in writes],
            epochs=[write.lease.epoch for write in writes],
            names=[write.name for write in writes],
            tries=[write.tries for write in writes],
            errors=[write.error for write in writes],
            timeouts_s=[_bounded(write.timeout_s) for write in writes],
            holder=self._holder,
            now=now,
        )
        return _in_order({row[0] - 1: row for row in rows}, len(writes))

    async def _race(self, writes: Sequence[RaceWrite], now: datetime | None) -> list[Step | Rejected]:
        rows = await self._sql.fetch(
            "write_races.sql",
            ids=[write.lease.job_id for write in writes],
            epochs=[write.lease.epoch for write in writes],
            names=[write.name for write in writes],
            rivals=[_json(write.rivals) if isinstance(write, SetRivals) else None for write in writes],
            closes=[isinstance(write, Close) for write in writes],
            signals=[_json(write.signals) if isinstance(write, Probe) else None for write in writes],
            holder=self._holder,
            now=now,
        )
        stored: list[Step | Rejected] = [LEASE_LOST] * len(writes)
        for *row, is_being_signalled in rows:
            index = row[0] - 1
            step = unstored_step(writes[index]) if row[1] is None else step_from_row(row)
            stored[index] = msgspec.structs.replace(step, is_being_signalled=is_being_signalled)
        return stored

    async def watch(self, waits: Mapping[Lease, Sequence[str]], *, cancellations: bool) -> list[JobId]:
        """Asks for notifications about these steps of running jobs. Returns the jobs that may continue already."""
        steps = [(lease.job_id, lease.epoch, name) for lease, names in waits.items() for name in names]
        columns = [[step[index] for step in steps] for index in range(3)]
        return [row[0] for row in await self._sql.fetch("watch_steps.sql", *columns, cancellations)]

    async def blocking(self, ids: Sequence[JobId], *, limited_kinds: Collection[str]) -> set[JobId]:
        """Returns those of the running jobs for whose share of a global limit or key limit a job may be waiting."""
        return {row[0] for row in await self._sql.fetch("blocking_jobs.sql", ids, list(limited_kinds))}

    async def check_transactions(self, lease: Lease, rolled_back: Sequence[str]) -> Uncommitted:
        """Marks the named steps, and those that wrote in a transaction which has been aborted since."""
        rows = await self._sql.fetch(
            "check_transactions.sql",
            lease.job_id,
            lease.epoch,
            self._holder,
            rolled_back,
            ROLLED_BACK,
            LOST_WRITE,
            NOT_IN_DUMP,
        )
        return Uncommitted(
            [name for name, status in rows if status == "aborted"],
            [name for name, status in rows if status != "aborted"],
        )

    async def _interrupt(self, writes: Sequence[Interrupt], now: datetime | None) -> list[Step | Rejected]:
        rows = await self._sql.fetch(
            "write_cancelled.sql",
            ids=[write.lease.job_id for write in writes],
            epochs=[write.lease.epoch for write in writes],
            names=[write.name for write in writes],
            numbers=[write.number for write in writes],
            types=[write.called for write in writes],
            reasons=[write.reason for write in writes],
            **turn_columns(writes),
            holder=self._holder,
            now=now,
        )
        return _in_order({row[0] - 1: row for row in rows}, len(writes))

    async def compensation_request(self, lease: Lease, *, handles_error: bool = False) -> str | None:
        """Records that a running job compensates, and returns the reason if it has been cancelled."""
        rows = await self._sql.fetch("compensation_request.sql", lease.job_id, lease.epoch, self._holder, handles_error)
        return rows[0]["reason"] if rows else None

    async def give_up_key(self, lease: Lease) -> None:
        """Removes the job's queued-scope key ahead of its first write, which then need not lock the job's row."""
        await self._sql.fetch("give_up_key.sql", lease.job_id, lease.epoch, self._holder)

    async def replace_notes(self, lease: Lease, name: str | None, notes: str) -> None:
        """Replaces the notes of a step that is done, or with None those of the payload."""
        await self._sql.fetch("replace_notes.sql", lease.job_id, lease.epoch, self._holder, name, notes)

    async def dependencies(self, job_id: JobId, name: str | None) -> list[Dependency]:
        """Returns the jobs of the join `name` in order, or with None those of the job's `after`."""
        return await read_dependencies(self._sql, job_id, name)

    async def joins(self, job_id: JobId) -> dict[str, list[Dependency]]:
        """Returns the jobs of all joins by name, or of some if they are large."""
        return await read_joins(self._sql, job_id)

    async def end_sleeps(self, job_id: JobId, name: str | None, *, now: datetime | None = None) -> bool:
        """Makes a sleep due now, or with None all of a job's. Returns whether one was in progress.

        Raises:
            JobNotFound: There is no such job.
        """
        (row,) = await self._sql.fetch("end_sleeps.sql", str(job_id), name, now)
        return wake_result(row["ended"], job_id)

    async def signal(self, job_id: JobId, name: str, value: str, *, now: datetime | None = None) -> bool:
        """Stores a signal with a JSON value, and wakes the job if it waits for it. Returns False for a duplicate.

        Raises:
            JobNotFound: There is no such job.
            SignalRefused: The job has ended, the wait has timed out or lost a race, or another step has that name.
        """
        (row,) = await self._sql.fetch("signal.sql", str(job_id), name, *with_its_notes(value), now)
        return signal_from_row(row, job_id, name)

    async def send(
        self, job_id: JobId, name: str, value: str, key: str | None = None, *, now: datetime | None = None
    ) -> bool:
        """Stores a message with a JSON value, and wakes the job if it waits for one. Returns False for a duplicate.

        Raises:
            JobNotFound: There is no such job.
            SignalRefused: The job has ended, or has too many unread messages.
        """
        (row,) = await self._sql.fetch("send.sql", str(job_id), name, *with_its_notes(value), key, now)
        return signal_from_row(row, job_id, name, what="message")


def _rounds(writes: Sequence[StepWrite]) -> list[list[int]]:
    """Returns the positions of the writes in lock order. A second write of a step goes into a later list."""
    keys = [(write.lease.job_id.int, write.name) for write in writes]
    rounds: list[list[int]] = [[]]
    previous, repeats = None, 0
    for position in sorted(range(len(keys)), key=keys.__getitem__):
        repeats = repeats + 1 if keys[position] == previous else 0
        previous = keys[position]
        if repeats == len(rounds):
            rounds.append([])
        rounds[repeats].append(position)
    return rounds


async def _write_or_reject(writer: _Writer, writes: Sequence[StepWrite], now: datetime | None) -> list[Step | Rejected]:
    """Calls a writer. A write with a value that the database refuses is rejected, and the others are stored."""
    try:
        return await writer(writes, now)
    except asyncpg.DataError as error:
        if len(writes) == 1:
            is_ours = str(error).startswith("rota: ")
            return [
                Rejected(str(error).removeprefix("rota: ") if is_ours else f"the database cannot store it: {error}")
            ]
    half = len(writes) // 2
    return await _write_or_reject(writer, writes[:half], now) + await _write_or_reject(writer, writes[half:], now)


def _in_order(rows: Mapping[int, Sequence[Any]], count: int) -> list[Step | Rejected]:
    """Converts the rows of `count` writes, by index. A write without a row has lost its lease."""
    return [step_from_row(rows[index]) if index in rows else LEASE_LOST for index in range(count)]


def _json(names: Sequence[str]) -> str:
    return msgspec.json.encode(names).decode()


def _bounded(wait_s: float | None) -> float | None:
    return None if wait_s is None else min(float(wait_s), WAIT_S_MAX)


def _until(write: Sleep | Wait) -> datetime | None:
    return min(max(write.until, _EARLIEST), NEVER) if isinstance(write, Sleep) and write.until is not None else None


def record_parameters(
    writes: Sequence[Succeeded | Failed], *, holder: Holder | None, now: datetime | None = None
) -> dict[str, Any]:
    """Returns the parameters of record_steps.sql."""
    xacts = [write.xact if isinstance(write, Succeeded) else None for write in writes]
    notes = [write.notes if isinstance(write, Succeeded) else None for write in writes]
    failures: dict[str, Any] = dict.fromkeys(["error_classes", "errors", "retry_in_s", "end_reasons"])
    if Failed in map(type, writes):
        failures = {
            "error_classes": [write.error_class if isinstance(write, Failed) else None for write in writes],
            "errors": [write.error if isinstance(write, Failed) else None for write in writes],
            "retry_in_s": [_bounded(write.retry_in_s) if isinstance(write, Failed) else None for write in writes],
            "end_reasons": [write.end_reason.value if isinstance(write, Failed) else None for write in writes],
        }
    return {
        "ids": [str(write.lease.job_id) for write in writes],
        "epochs": [write.lease.epoch for write in writes],
        "names": [write.name for write in writes],
        "numbers": [write.number for write in writes],
        "tries": [write.tries for write in writes],
        "ran_s": [write.ran_s for write in writes],
        "results": [write.result for write in writes],
        "xacts": xacts if any(xacts) else None,
        "notes": notes if any(notes) else None,
        "missed_turns": [write.missed_turn or 0 for write in writes],
        "holder": holder,
        "now": now,
        **failures,
        **turn_columns(writes),
    }


def recorded_step(write: Succeeded | Failed, row: Sequence[Any]) -> Step:
    """Converts a row of record_steps.sql, which does not repeat the values of the write."""
    _, state, number, error_class, error, started_at, ended_at, due_at, *order = row
    result, due_in_s = write.result, None if isinstance(write, Succeeded) else _bounded(write.retry_in_s)
    return Step(
        write.name,
        StepType.STEP,
        _STATES[state],
        number,
        result,
        write.tries,
        error_class,
        error,
        write.lease.epoch,
        started_at,
        ended_at,
        due_at,
        due_in_s,
        None,
        *order,
    )


def step_from_row(row: Sequence[Any]) -> Step:
    """Converts a row whose columns after the first are the fields of `Step`, such as one of steps.sql."""
    return Step(row[1], _TYPES[row[2]], _STATES[row[3]], *row[4:])


def signal_from_row(row: Mapping[str, Any], job_id: JobId, name: str, *, what: str = "signal") -> bool:
    """Converts the row of signal.sql or send.sql to whether it was stored, or raises its error."""
    if not row["job_exists"]:
        raise JobNotFound(f"There is no job {job_id}. It may have ended longer ago than its retention.")
    if row["refusal"] is not None:
        reason = row["refusal"].rpartition(" was not stored: ")[2]
        raise SignalRefused(f"The {what} {name!r} to job {job_id} was not stored: {reason}.")
    return bool(row["stored"])
