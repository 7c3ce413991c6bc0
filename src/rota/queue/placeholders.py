"""When a batch stops waiting for the holder of a key. schema/batches.sql has the same rules."""

from typing import Final

from rota.queue.steps import Dependency

REPEATS_MAX: Final = 1000
"""A batch waits for fewer repetitions than this of a holder that raises `rota.Again`."""
UNCHANGED_REPEATS_MAX: Final = 20
"""From this repetition on, each must have a new payload or new progress."""
PAUSE_S_MAX: Final = 3600.0
"""A batch waits only for a repetition with a shorter delay."""

REPEATS: Final = "that job repeats with rota.Again, and may never end"
WAITS_FOR_BATCH: Final = "that job waits for the batch, or for a job that does"


def repeats_max(*, pause_s: float, has_changed: bool) -> int:
    """Returns the number of repetitions from which one of this kind ends the wait."""
    if pause_s >= PAUSE_S_MAX:
        return 1
    return REPEATS_MAX if has_changed else UNCHANGED_REPEATS_MAX


def stopped_waiting(holder: Dependency, cause: str) -> str:
    """Returns the error of a placeholder whose wait may never end."""
    name = "a job of another tenant" if holder.other_tenant else f"job {holder.id}"
    return (
        f"The batch has stopped waiting for {name}, which holds its key: {cause}. "
        "Use another key, or enqueue it outside the batch"
    )
