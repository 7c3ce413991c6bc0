"""Simulations of workers that prefetch jobs. Beyond the usual invariants, these must hold:

- limit: a worker runs no more jobs of a kind than its limit.
- tries: a prefetched job that never started loses no try, whatever happens to its worker.

Simulated jobs take seconds, so the times of `rota.worker.claiming.prefetch` are stretched to match.
"""

from collections import Counter
from random import Random

import pytest

from rota.model.lease import Lease
from rota.queue.job import NewJob, State
from rota.worker.claiming import prefetch
from tests.levels import sized
from tests.reference import leases
from tests.simulation import history
from tests.simulation.checks import Checks, InvariantViolation
from tests.simulation.server import Server
from tests.simulation.world import World

JOBS = 80


class PrefetchingServer(Server):
    """A worker that checks its limits."""

    def _start(self, start):
        super()._start(start)
        if any(count > self._kinds[kind].limit for kind, count in self._slots.running.items()):
            raise InvariantViolation(f"limit: {self.holder} runs {self._slots.running}")


class PrefetchChecks(Checks):
    """Also checks the tries of prefetched jobs, and counts how their leases end."""

    def __init__(self, world, ends):
        super().__init__(world)
        self._ends = ends
        self._prefetched = set()

    def statement(self, name, args, result, before, after):
        super().statement(name, args, result, before, after)
        if name == "claim":
            for request in args[0]:
                self._prefetched.update([job.lease for job in result if job.kind == request.kind][request.free :])
        for lease in [lease for lease in self._prefetched if after[lease.job_id].state is not State.LEASED]:
            self._prefetched.remove(lease)
            self._check_end(name, lease, after[lease.job_id])

    def _check_end(self, name, lease: Lease, row):
        started = lease in self._progress_at
        self._ends[name, started] += 1
        if not started and row.state is not State.CANCELLED and (row.state, row.tries) != (State.QUEUED, 0):
            raise InvariantViolation(f"tries: {lease} never started, and {name} left it as {row}")


@pytest.fixture(autouse=True)
def prefetching(monkeypatch):
    for name, value in {"HORIZON_S": 60.0, "WAIT_MAX_S": 6.0, "SAMPLE_RUNS": 1}.items():
        monkeypatch.setattr(prefetch, name, value)


def simulate(seeds):
    """Runs one history for each seed, and counts the prefetched leases by what ended them and whether they started."""
    ends = Counter()
    for seed in seeds:
        world = World(Random(seed))
        checks = PrefetchChecks(world, ends)
        for _ in range(JOBS):
            kind, max_tries = world.random.choice(("quick", "thread")), world.random.choice((None,) * 9 + (1, 2))
            world.statement("enqueue", NewJob(kind, max_tries=max_tries))
        history.play(seed, history.Faults(world, checks, [], server_class=PrefetchingServer), jobs=JOBS)
    return ends


@sized("histories", 5, soak=40)
def test_invariants_hold_with_prefetching(histories):
    assert simulate(range(histories)).keys() >= {
        ("finish", True),
        ("release", False),
        ("sweep", False),
        ("sweep", True),
    }


@pytest.mark.soak
def test_a_sweep_that_counts_the_try_of_an_unstarted_job_is_caught(monkeypatch):
    monkeypatch.setattr(leases, "_may_be_unstarted", lambda _row: False)
    with pytest.raises(InvariantViolation, match=r"^tries"):
        simulate(range(40))
