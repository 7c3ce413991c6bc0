"""`rota jobs retry`: requeues ended jobs, either by ID or all failed jobs that match a filter."""

from collections.abc import Sequence

import msgspec
import typer

from rota.errors import SettingsError
from rota.ids import JobId
from rota.io import terminal
from rota.queue.io.store import Store
from rota.queue.job import Retried

PAGE_SIZE = 1000
"""How many jobs one statement retries."""

RUNNER_REASON = "a runner job has one terminal state; retry the job that opened the session, or create a new one"


async def retry_each(store: Store, ids: Sequence[JobId], *, as_json: bool) -> None:
    """Retries the given jobs and prints the outcome for each. Exits with status 1 if any was not requeued."""
    results = [await store.retry(job_id) for job_id in ids]
    if as_json:
        terminal.print_json([_as_json(result) for result in results])
    else:
        for result in results:
            terminal.out.print(terminal.plain(f"{result.id} {_describe(result)}"), soft_wrap=True)
    if any(result.outcome != "queued" for result in results):
        raise typer.Exit(1)


async def retry_many(
    store: Store, *, kinds: Sequence[str] | None, since_s: float | None, yes: bool, as_json: bool
) -> None:
    """Counts the matching failed jobs, asks for confirmation, and retries them.

    Failed runner jobs are skipped, and reported with their number and the reason.

    Raises:
        SettingsError: Confirmation is needed, but cannot be asked for.
        typer.Exit: With status 1: the user
    declined, or another job holds the key of one of the jobs.
    """
    counts = await store.failed_count(kinds=kinds, since_s=since_s)
    skipped = await store.failed_count(kinds=kinds, since_s=since_s, runners=True)
    total = sum(counts.values())
    if not as_json:
        for kind, count in counts.items():
            terminal.out.print(terminal.plain(f"{kind}: {count:,} failed"), soft_wrap=True)
        for kind, count in skipped.items():
            terminal.out.print(terminal.plain(f"{kind}: {count:,} skipped: {RUNNER_REASON}"), soft_wrap=True)
    if total and not yes:
        _confirm(total, as_json=as_json)
    queued, held = await _retry_pages(store, kinds, since_s)
    if as_json:
        report = {"failed": counts, "queued": queued, "held": [_as_json(one) for one in held]}
        if skipped:
            report["skipped"] = [{"kind": kind, "count": n, "reason": RUNNER_REASON} for kind, n in skipped.items()]
        terminal.print_json(report)
    elif not total:
        terminal.out.print("No job was retried." if skipped else "No matching failed jobs.")
    else:
        terminal.out.print(f"{queued:,} queued")
        for result in held:
            terminal.out.print(terminal.plain(f"{result.id} {_describe(result)}"), soft_wrap=True)
    if held:
        raise typer.Exit(1)


def _confirm(total: int, *, as_json: bool) -> None:
    unconfirmed = SettingsError(f"{total:,} failed jobs would run again: add --yes to retry them.")
    if as_json:
        raise unconfirmed
    try:
        agreed = typer.confirm(f"Retry {total:,} jobs?")
    except typer.Abort:
        # Standard input is closed, so the user cannot answer.
        raise unconfirmed from None
    if not agreed:
        raise typer.Exit(1)


async def _retry_pages(store: Store, kinds: Sequence[str] | None, since_s: float | None) -> tuple[int, list[Retried]]:
    """Returns how many jobs were requeued, and those that were not because another job holds their key."""
    queued, held, above = 0, [], None
    while page := await store.failed(kinds=kinds, since_s=since_s, above=above, limit=PAGE_SIZE):
        queued += len(await store.retry_many(job.id for job in page if not job.keyed))
        for job in page:
            if job.keyed:
                result = await store.retry(job.id)
                if result.outcome == "queued":
                    queued += 1
                elif result.outcome == "held":
                    held.append(result)
        above = page[-1].id
    return queued, held


def _as_json(result: Retried) -> dict[str, object]:
    return msgspec.structs.asdict(result) | ({"reason": RUNNER_REASON} if result.outcome == "runner" else {})


def _describe(result: Retried) -> str:
    holder = "another job" if result.holder is None else f"job {result.holder}"
    return {
        "queued": "is queued",
        "leased": "is running and was not changed",
        "done": "is done; enqueue a new job to do it again",
        "held": f"was not retried: {holder} holds its key",
        "runner": f"was not retried: {RUNNER_REASON}",
    }[result.outcome]
