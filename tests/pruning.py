"""Builds the pruner of a worker with given periods."""

from random import Random

from rota.retention.io.stored import StoredPeriods
from rota.worker.io.pruner import Pruner, wishes_of


def pruner_of(store, keep_s, kinds=()):
    """Returns the pruner of a permanent worker that keeps all jobs for `keep_s`, unless one of its kinds differs."""
    wishes = wishes_of({"keep_days": keep_s, "keep_failed_days": keep_s}, served=kinds)
    return Pruner(store, StoredPeriods(store.database, lambda: wishes), random=Random(1))
