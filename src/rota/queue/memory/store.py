"""`MemoryStore`, the queue in memory.

It does what the statements under `rota/queue/io/sql/` do. It is the reference that `tests/conformance` compares the SQL
with, the store of the simulation tests, and the store behind `rota.testing`.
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
from rota.queue.memory.keys import MemoryKeys
from rota.queue.memory.leases import MemoryLeases
from rota.queue.memory.rows import MemoryRows
from rota.queue.memory.schedules import MemorySchedules
from rota.queue.memory.steps import MemorySteps


class MemoryStore:
    """Offers the methods of `rota.queue.io.store.Store` as synchronous calls, each implemented by one of its parts.

    Each call is atomic. There are no transactions, nothing is persisted, and the store is not thread-safe.

    Args:
        clock: Stands in for the database's clock, and returns timezone-aware times. A method's `now` overrides it.
        random: The source of the random bits in job ids.

    Attributes:
        rows: The job tables.
        steps: The steps, signals and dependencies of jobs.
        streams: The items that jobs emit.
        schedules: The stored schedules.
        fleet: The servers, passes and pauses.
        notices: The notifications that LISTEN would have delivered, oldest first. Each is a kind that an idle worker
            waits for, or `!` followed by a holder that has a job to cancel. The reader clears the list.
    """

    def __init__(self, *, clock: Callable[[], datetime], random: Random) -> None:  # noqa: PLR0915
        self.rows = rows = MemoryRows(clock=clock, random=random)
        history = History()
        dependencies = MemoryDependencies(rows)
        enqueuer = MemoryEnqueue(rows, dependencies)
        self.steps = steps = MemorySteps(rows, enqueuer, dependencies)
        self.streams = steps.streams
        batches = MemoryBatches(rows, enqueuer, dependencies, steps)
        self.fleet = fleet = MemoryFleet(rows, enqueuer, steps)
        leases = MemoryLeases(rows, enqueuer, batches, fleet, history, steps=steps)
        jobs = MemoryJobs(rows, enqueuer, batches, leases, history, dependencies=dependencies, steps=steps)
        self.schedules = MemorySchedules(rows, enqueuer, jobs, steps)

        self.notices = rows.notices
        self.clock = rows.clock
        self.wait = rows.wait
        self.awake = rows.awake
        self.mute = rows.mute
        self.needs_polling = rows.needs_polling
        self.relay = rows.relay

        self.enqueue = enqueuer.enqueue
        self.enqueue_many = enqueuer.enqueue_many
        self.find = enqueuer.find

        self.begin_batch = batches.begin_batch
        self.close_batches = batches.close_batches
        self.batch = batches.batch
        self.followed_by = batches.followed_by
        self.prune_batches = batches.prune_batches

        self.serve = fleet.serve
        self.leave = fleet.leave
        self.servers = fleet.servers
        self.orphan_kinds = fleet.orphan_kinds
        self.passes = fleet.passes
        self.put_pass = fleet.put_pass
        self.mark_pass = fleet.mark_pass
        self.run_pass = fleet.run_pass
        self.pause = fleet.pause
        self.resume = fleet.resume
        self.pauses = fleet.pauses

        self.claim = leases.claim
        self.claim_turns = leases.claim_turns
        self.await_result = leases.await_result
        self.claim_shared = leases.claim_shared
        self.next_priorities = leases.next_priorities
        self.record_start = leases.record_start
        self.unstart = leases.unstart
        self.renew = leases.renew
        self.finish = leases.finish
        self.finish_each = leases.finish_each
        self.release = leases.release
        self.disown = leases.disown
        self.sweep = leases.sweep
        self.set_back = leases.set_back
        self.poll = leases.poll
        conditions = MemoryConditions(rows, batches, fleet, leases.is_stalled)
        self.admit = conditions.admit
        self.hold_key = conditions.hold_key
        self.declare_on_failure = leases.failures.declare_on_failure

        keys = MemoryKeys(rows)
        self.skip = keys.skip
        self.set_key_limit = keys.set_key_limit

        self.cancel = jobs.cancel
        self.move = jobs.move
        self.keep = jobs.keep
        self.prune = jobs.prune
        self.tries = jobs.tries
        self.stopped = jobs.stopped
        self.overlap_s = jobs.overlap_s
        self.log = jobs.log
        self.logs = jobs.logs
        self.results = jobs.results
        self.failed_count = jobs.failed_count
        self.failed = jobs.failed
        self.retry = jobs.retry
        self.retry_many = jobs.retry_many
        self.page = jobs.page
        self.forever_holder = jobs.forever_holder
        self.show = jobs.show
        self.unclaimed = jobs.unclaimed
        self.unclaimed_above = jobs.unclaimed_above
