"""When a batch stops waiting for the holder of a key. schema/batches.sql has the same rules."""

from datetime import datetime, timedelta
from typing import Final

from rota.queue.steps import Dependency

PATIENCE: Final = timedelta(hours=1)
"""How long a holder may go on repeating with `rota.Again`, or polling the batch that it has added."""

REPEATS: Final = "that job has been repeating with rota.Again for over an hour"
WAITS_FOR_BATCH: Final = "that job waits for the batch, or for a job that does"


def seems_endless(since: datetime, at: datetime) -> bool:
    """Returns whether a job that has been repeating or polling since that time may never stop."""
    return at > since + PATIENCE


def stopped_waiting(holder: Dependency, cause: str) -> str:
    """Returns the error of a placeholder whose wait may never end."""
    name = "a job of another tenant" if holder.other_tenant else f"job {holder.id}"
    return (
        f"The batch has stopped waiting for {name}, which holds its key: {cause}. "
        "Use another key, or enqueue it outside the batch"
    )
