"""Builds the parts of the claim planner in given states."""

from rota.queue.declarations.kind_settings import LEASE_S, MAX_TRIES, KindSettings
from rota.queue.job import ClaimRequest
from rota.worker.claiming.budget import Budget
from rota.worker.claiming.by_task import ByTask
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.competition import Competition
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.prefetch import SAMPLE_RUNS, Prefetcher
from tests.unit.worker.claiming.held_jobs import by_kind, jobs_of

TARGET = 40
"""The jobs to prefetch after `measure`: 1,600 runs a second, over a horizon of 25 ms."""


def request(kind, free, **fields):
    """Returns the request of a kind with the default lease and tries."""
    return ClaimRequest(kind, free, LEASE_S, MAX_TRIES, **fields)


def slots_of(*kinds, places=0, outside="", reserve=0, **options):
    """Returns a worker's slots. A name stands for a kind with 10 slots. All but those `outside` share the places."""
    kinds = [KindSettings(kind) if isinstance(kind, str) else kind for kind in kinds]
    sharing = frozenset(kind.name for kind in kinds if places and kind.name not in outside)
    return Slots({kind.name: kind for kind in kinds}, budget=Budget(places, sharing, reserve), **options)


def run(slots, kinds, priority=0, **fields):
    """Starts one job for each letter of `kinds`, and returns the jobs."""
    return slots.held.add_running(jobs_of(kinds, priority, **fields))


def measure(prefetcher, kinds, *, now=0.0):
    """Ends enough short runs of these kinds to prefetch `TARGET` jobs."""
    for kind in kinds:
        prefetcher.record_ends(kind, 1, now=now - 1 / 16)
    for kind in kinds:
        prefetcher.record_ends(kind, SAMPLE_RUNS, now=now)


def competition_of(slots, policy=None, *, due=None):
    """Returns a competition. `due` has the highest priority of each due kind. By default, any job may be due."""
    competition = Competition(slots, DueJobs(slots.kinds), Prefetcher(slots), policy or ByTask(slots))
    if due is not None:
        set_due(competition, due)
    return competition


def set_due(competition, highest):
    competition.due.highest.clear()
    competition.due.record_priorities(highest)


def record(competition, claim, reply, *, sent_at=0.0, now=None):
    return competition.record(claim, reply, by_kind(reply.jobs), sent_at=sent_at, now=sent_at if now is None else now)
