"""`ReferenceStore`, the model that `tests/conformance` compares the SQL with, and the store of the simulations.

The modules of this package extend those of `rota.queue.memory` with the operations that `rota.testing` does not need.
"""

from collections.abc import Callable
from datetime import datetime
from random import Random

from rota.queue.memory.store import MemoryStore
from tests.reference.batches import ReferenceBatches
from tests.reference.fleet import ReferenceFleet
from tests.reference.history import ReferenceHistory
from tests.reference.jobs import ReferenceJobs
from tests.reference.keys import ReferenceKeys
from tests.reference.leases import ReferenceLeases
from tests.reference.rows import ReferenceRows


class ReferenceStore(MemoryStore):
    """Adds the methods of `rota.queue.io.store.Store` that only real workers and operators call.

    Attributes:
        notices: See `MemoryRows.notices`.
    """

    rows_class = ReferenceRows
    history_class = ReferenceHistory
    batches_class = ReferenceBatches
    fleet_class = ReferenceFleet
    leases_class = ReferenceLeases
    jobs_class = ReferenceJobs

    def __init__(self, *, clock: Callable[[], datetime], random: Random) -> None:
        super().__init__(clock=clock, random=random)
        rows, batches, fleet, leases, jobs = self.rows, self._batches, self.fleet, self._leases, self._jobs
        keys = ReferenceKeys(rows)

        self.notices = rows.notices
        self.wait = rows.wait
        self._may_prefetch = rows.may_prefetch
        self.mute = rows.mute
        self.needs_polling = rows.needs_polling
        self.relay = rows.relay
        self.awake = rows.awake

        self.prune_batches = batches.prune_batches

        self.serve = fleet.serve
        self.leave = fleet.leave
        self.servers = fleet.servers
        self.orphan_kinds = fleet.orphan_kinds
        self.set_pass_app = fleet.set_pass_app
        self.mark_pass = fleet.mark_pass
        self.run_pass = fleet.run_pass

        self.claim_shared = leases.claim_shared
        self.next_priorities = leases.next_priorities
        self.finish_each = leases.finish_each
        self.refill = leases.refill
        self.disown = leases.disown
        self.sweep = leases.sweep
        self.set_back = leases.set_back
        self.poll = leases.poll
        self.unstart = leases.unstart

        self.skip = keys.skip
        self.set_key_limit = keys.set_key_limit

        self.prune = jobs.prune
        self.stopped = jobs.stopped
        self.log = jobs.log
        self.logs = jobs.logs
        self.page = jobs.page
        self.forever_holder = jobs.forever_holder
        self.unclaimed = jobs.unclaimed
        self.unclaimed_above = jobs.unclaimed_above
