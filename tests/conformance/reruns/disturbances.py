"""The faults that strike a running job. To add one, write its function and list it in `DISTURBANCES`."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import rota
from tests.conformance.reruns.queues import Queue
from tests.conformance.reruns.recipes import Rollback, Transfer
from tests.conformance.reruns.world import Moment, is_page, part_of


async def fail(queue: Queue, name: str) -> None:
    raise ConnectionError(f"No answer from {name}")


async def find_no_slot(queue: Queue, name: str) -> None:
    raise rota.NoSlot(f"No slot for {name}", after_s=60)


async def time_out(queue: Queue, name: str) -> None:
    _expect_stop(queue, name)
    await queue.time_out()


async def lose_lease(queue: Queue, name: str) -> None:
    _expect_stop(queue, name)
    queue.world.allow_repeats(is_page)  # The latest progress may be lost.
    await queue.lose_lease()


async def roll_back(queue: Queue, name: str) -> None:
    if not _transfer_of(queue, name).passes_conn:
        queue.world.may_fail = True
    raise Rollback


async def fail_over(queue: Queue, name: str) -> None:
    if not await queue.lose_record(name):
        return
    world = queue.world
    world.note(f"the record of {name} is lost")
    world.has_gap = True
    world.may_fail = world.may_fail or world.is_stopping
    # If the step runs again, it is stored behind later calls, so a retry from one of those repeats it too.
    world.repeatable.add(name)
    world.finished.discard(name)
    # Without `conn=`, the table may be in another database, which has no part in the failover.
    if name in queue.tasks.program.transactions() and _transfer_of(queue, name).passes_conn:
        queue.bank.lose(name)
        world.may_fail = True


async def cancel_running(queue: Queue, name: str, *, children: bool) -> None:
    """Cancels the program's job. It is suspended if the action is that of a child."""
    _expect_stop(queue, name)
    await queue.outside(cancel(queue, queue.tasks.running, children=children))


async def cancel(queue: Queue, job_id: rota.JobId, *, children: bool) -> None:
    world = queue.world
    world.cancelled_at, world.cancels_children = queue.minute(), children or world.cancels_children
    world.cancelled_job = job_id
    await queue.app.cancel(job_id, children=children)


def _expect_stop(queue: Queue, name: str) -> None:
    """A run that is stopped may not record a concurrent step, and cannot restore a lost record."""
    world = queue.world
    world.allow_repeats(lambda other: part_of(other) == part_of(name))
    world.is_stopping = True
    world.may_fail = world.may_fail or world.has_gap
    if world.has_gap:
        world.allow_repeats(is_page)  # Progress is not stored after a lost step.


def _transfer_of(queue: Queue, name: str) -> Transfer:
    return queue.tasks.program.parts[part_of(name)]


DISTURBANCES: Final[dict[str, tuple[Moment, Callable[[Queue, str], Awaitable[None]]]]] = {
    "fails": (Moment.BEFORE_EFFECT, fail),
    "finds no slot": (Moment.BEFORE_EFFECT, find_no_slot),
    "loses its reply": (Moment.AFTER_EFFECT, fail),
    "times out": (Moment.AFTER_EFFECT, time_out),
    "loses its lease": (Moment.AFTER_EFFECT, lose_lease),
    "is rolled back": (Moment.BEFORE_COMMIT, roll_back),
    "meets a failover": (Moment.AFTER_RECORD, fail_over),
    "is cancelled": (Moment.AFTER_EFFECT, partial(cancel_running, children=False)),
    "is cancelled with its children": (Moment.AFTER_EFFECT, partial(cancel_running, children=True)),
}
AT_EFFECT: Final = ("fails", "finds no slot", "loses its reply", "times out", "loses its lease")
CANCELS: Final = ("is cancelled", "is cancelled with its children")
FREE: Final = ("finds no slot", *CANCELS)
"""The disturbances that use no try."""
