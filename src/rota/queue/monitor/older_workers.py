"""Describes the jobs for which live workers are too old, for `rota jobs why` and `rota doctor`."""

from collections.abc import Iterator, Sequence
from typing import Final

from rota.queue.monitor.facts import UnmetNeed
from rota.queue.monitor.health import Check, Level

RELEASES: Final = {50: "0.3.0", 68: "0.4.0"}
"""The release of each result of the SQL function `program_for`."""
_REMOVALS: Final = {
    "rota limit": "remove the limits with rota limit --reset",
    "webhook headers": "remove the headers with rota webhooks change",
    "a webhook rate": "remove the rate with rota webhooks change",
}


def needed_worker(need: UnmetNeed) -> str:
    """Names the worker that could run the job: `a worker of Rota 0.3.0 or later`."""
    release = RELEASES.get(need.program)
    return f"a worker of Rota {release} or later" if release else f"a worker with migration {need.program}"


def advice(need: UnmetNeed) -> str:
    """Returns the action that lets the job start."""
    removal = _REMOVALS.get(need.feature)
    return f"Start {needed_worker(need)} that runs {need.kind}{f', or {removal}' if removal else ''}."


def examine_needs(needs: Sequence[tuple[UnmetNeed, int]]) -> Iterator[Check]:
    """Yields a finding for each need and its number of jobs. It is a problem if no live worker can run them."""
    for need, count in needs:
        jobs = f"1 job of {need.kind} needs" if count == 1 else f"{count:,} jobs of {need.kind} need"
        words = f"at least {jobs} {needed_worker(need)} for {need.feature}"
        if need.is_served:
            yield Check("upgrade", Level.WARNING, f"{words}; some workers are too old", "Finish the upgrade.")
        else:
            yield Check("upgrade", Level.PROBLEM, f"{words}; the live workers are too old", advice(need))
