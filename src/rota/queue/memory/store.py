"""`MemoryStore`, the queue in memory.

It does what the statements under `rota/queue/io/sql/` do, as far as `rota.testing` needs them. `tests/reference` adds
the other operations, for the simulations and for the conformance tests, which compare it with the SQL.
"""

from collections.abc import Callable
from datetime import datetime
from random import Random

from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.conditions import MemoryConditions
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.fleet import MemoryFleet
from rota.queue.memory.history import History
from rota.queue.memory.jobs import MemoryJobs
from rota.queue.memory.leases import MemoryLeases
from rota.queue.memory.recorded_calls import MemoryRecordedCalls
from rota.queue.memory.retries import MemoryRetries
from rota.queue.memory.rows import MemoryRows
from rota.queue.memory.schedules import MemorySchedules
from rota.queue.memory.steps import MemorySteps


class MemoryStore:
    """Offers some methods of `rota.queue.io.store.Store` as synchronous calls, each implemented by one of its parts.

    Each call is atomic. There are no transactions, nothing is persisted, and the store is not thread-safe.

    Args:
        clock: Stands in for the database's clock, and returns timezone-aware times. A method's `now` overrides it.
        random: The source of the random bits in job ids.

    Attributes:
        rows: The job tables.
        steps: The steps, signals and dependencies of jobs.
        streams: The items that jobs emit.
        recorded_calls: Their calls to the queue between steps.
        schedules: The stored schedules.
        fleet: The declared kinds, passes and pauses.
    """

    # The parts that a subclass can extend.
    rows_class = MemoryRows
    history_class = History
    batches_class = MemoryBatches
    fleet_class = MemoryFleet
    leases_class = MemoryLeases
    jobs_class = MemoryJobs

    def __init__(self, *, clock: Callable[[], datetime], random: Random) -> None:  # noqa: PLR0915 - a line for each method
        rows = self.rows_class(clock=clock, random=random)
        history = self.history_class()
        dependencies = MemoryDependencies(rows)
        enqueuer = MemoryEnqueue(rows, dependencies)
        steps = MemorySteps(rows, enqueuer, dependencies)
        batches = self.batches_class(rows, enqueuer, dependencies, steps)
        fleet = self.fleet_class(rows, enqueuer, steps)
        leases = self.leases_class(rows, enqueuer, batches, fleet, history, steps=steps)
        jobs = self.jobs_class(rows, enqueuer, batches, leases, history, dependencies=dependencies, steps=steps)
        conditions = MemoryConditions(rows, batches, fleet, leases.is_stalled)
        calls = MemoryRecordedCalls()
        retries = MemoryRetries(rows, enqueuer, batches, leases, dependencies=dependencies, steps=steps, calls=calls)

        self.rows = rows
        self.steps = steps
        self.streams = steps.streams
        self.recorded_calls = calls
        self.schedules = MemorySchedules(rows, enqueuer, jobs, steps)
        self.fleet = fleet
        self._batches = batches
        self._leases = leases
        self._jobs = jobs

        self.clock = rows.clock

        self.enqueue = enqueuer.enqueue
        self.enqueue_many = enqueuer.enqueue_many
        self.find = enqueuer.find

        self.begin_batch = batches.begin_batch
        self.close_batches = batches.close_batches
        self.batch = batches.batch
        self.followed_by = batches.followed_by
        self.batch_polled = batches.polled

        self.passes = fleet.passes
        self.put_pass = fleet.put_pass
        self.pause = fleet.pause
        self.resume = fleet.resume
        self.pauses = fleet.pauses

        self.claim = leases.claim
        self.claim_turns = leases.claim_turns
        self.claim_chunks = leases.claim_chunks
        self.take_start = leases.take_start
        self.await_result = leases.await_result
        self.record_start = leases.record_start
        self.renew = leases.renew
        self.finish = leases.finish
        self.release = leases.release
        self.declare_on_failure = leases.failures.declare_on_failure

        self.admit = conditions.admit
        self.hold_key = conditions.hold_key

        self.cancel = jobs.cancel
        self.would_end_with = dependencies.would_end_with
        self.move = jobs.move
        self.tries = jobs.tries
        self.results = jobs.results
        self.show = jobs.show

        self._plan_retry = retries.plan_retry
        self.retry = retries.retry
        self._retry_jobs = retries.retry_jobs
        self.ended_dependents = retries.ended_dependents
