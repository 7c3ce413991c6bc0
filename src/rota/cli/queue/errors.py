"""`rota errors`: lists the error groups, or shows one of them."""

import shlex
from datetime import UTC, datetime
from typing import Annotated

import msgspec
from rich.text import Text

from rota.app import App
from rota.cli.options import Dsn, Json, Schema, duration_option, filter_option
from rota.cli.parameters import Argument, Option
from rota.cli.queue.filters import parse_error_group
from rota.cli.queue.history import print_traceback
from rota.cli.queue.pause import with_app
from rota.errors import JobNotFound
from rota.formats.hints import ROTA
from rota.formats.text import visible
from rota.io import terminal
from rota.queue.monitor.error_groups import ErrorDetails, ErrorFilter, ErrorGroup, ErrorOrder, GroupMessages
from rota.queue.monitor.io.error_groups import ErrorGroups
from rota.queue.monitor.overview import EVERYTHING


def errors(  # noqa: PLR0917 - the options of a command
    fingerprint: Annotated[
        str | None, Argument(help="Show this group, with a traceback and its newest jobs.", metavar="GROUP")
    ] = None,
    kind: Annotated[str | None, filter_option("--task", help="Only groups of this task.", metavar="TASK")] = None,
    tenant: Annotated[
        str | None, filter_option("--tenant", help="Only this tenant's failures.", metavar="NAME")
    ] = None,
    since: Annotated[
        float | None,
        duration_option("--since", help="Only groups seen in this time, such as 1h.", high=terminal.AGE_MAX_S),
    ] = None,
    failed: Annotated[bool, Option("--failed", help="Only groups with jobs that have failed for good.")] = False,
    order: Annotated[
        ErrorOrder,
        Option("--order", metavar="FIELD", help="Sort by last_seen (the default), first_seen, tries or failed."),
    ] = ErrorOrder.LAST_SEEN,
    limit: Annotated[int, Option("--limit", min=1, max=10_000, metavar="N", help="The most groups to list.")] = 50,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """List failures grouped by cause, or show one group with its messages and a traceback.

    To retry the failed jobs of a group, run: rota jobs retry --error-group GROUP

    To retry only some of them, add --error with a part of their message, or --message with all of it.
    """
    shown = parse_error_group(fingerprint)
    wanted = ErrorFilter(kind=kind, tenant=tenant, within_s=since, failed_only=failed)

    async def work(program: App) -> None:
        groups = ErrorGroups(await program._database(), EVERYTHING)
        if shown is None:
            await _list_groups(groups, wanted, order=order, limit=limit, as_json=as_json)
        else:
            await _show_group(groups, shown, tenant=tenant, as_json=as_json)

    with_app(work, dsn=dsn, schema=schema)


async def _list_groups(
    groups: ErrorGroups, wanted: ErrorFilter, *, order: ErrorOrder, limit: int, as_json: bool
) -> None:
    found = await groups.page(wanted, order=order, limit=limit + 1)
    has_more = len(found) > limit
    listed = found[:limit]
    if as_json:
        terminal.print_json({"groups": msgspec.to_builtins(listed), "more": has_more})
        return
    if not listed:
        message = "No errors." if wanted == ErrorFilter() else "No errors match."
        terminal.out.print(message)
        return
    _print_groups(listed)
    if has_more:
        terminal.out.print("There are more. Raise --limit to see them.", style="dim")
    if any(group.failed_jobs for group in listed):
        _print_retry_hint("GROUP", wanted.tenant)


async def _show_group(groups: ErrorGroups, fingerprint: str, *, tenant: str | None, as_json: bool) -> None:
    details = await groups.details(fingerprint, tenant=tenant)
    if details is None:
        raise JobNotFound(f"There is no error group {fingerprint}. Its jobs may be older than their retention.")
    if as_json:
        terminal.print_json(msgspec.to_builtins(details))
        return
    _print_details(details)
    if details.group.failed_jobs:
        _print_retry_hint(fingerprint, tenant)
        if len(details.messages.counts) > 1:
            terminal.out.print("To retry only some of them, add --error TEXT or --message MESSAGE.", soft_wrap=True)


def _print_retry_hint(group: str, tenant: str | None) -> None:
    arguments = ["--error-group", group]
    if tenant is not None:
        arguments += ["--tenant", tenant]
    options = shlex.join(arguments)
    terminal.out.print()
    terminal.out.print(terminal.plain(f"To retry the failed jobs: {ROTA} jobs retry {options}"), soft_wrap=True)


def _ago(at: datetime | None) -> str:
    return terminal.between(at, datetime.now(UTC))


def _print_groups(groups: list[ErrorGroup]) -> None:
    rows = []
    for group in groups:
        tries = f"{group.failed_tries:,}"
        failed = f"{group.failed_jobs:,}"
        rows.append((group.fingerprint, group.kind, tries, failed, _ago(group.last_seen_at), group.error))
    columns = ("group", "task", "tries", "failed", "last seen", "latest error")
    terminal.print_table(columns, rows, right=("tries", "failed"), whole=("group",))


def _print_details(details: ErrorDetails) -> None:
    group = details.group
    terminal.print_facts(
        [
            ("group", group.fingerprint),
            ("task", group.kind),
            ("class", group.error_class),
            ("latest error", group.error),
            ("failed tries", f"{group.failed_tries:,}"),
            ("failed jobs", f"{group.failed_jobs:,}"),
            ("first seen", _ago(group.first_seen_at)),
            ("last seen", _ago(group.last_seen_at)),
        ]
    )
    _print_messages(details.messages)
    if details.traceback is not None:
        terminal.out.print()
        print_traceback(details.traceback)
    terminal.out.print()
    terminal.print_table(
        ("job", "tenant", "state", "failed", "error"),
        [
            (str(job.id), job.tenant or "", terminal.state(job.state), _ago(job.failed_at), job.error)
            for job in details.jobs
        ],
        whole=("job",),
    )


def _print_messages(messages: GroupMessages) -> None:
    if not messages.counts:
        return
    terminal.out.print()
    terminal.out.print("  jobs  failed  message", style="bold")
    for one in messages.counts:
        # A table would cut the message, which the user may copy to --message.
        line = Text(f"{one.jobs:>6,}  {one.failed_jobs:>6,}  {visible(one.message)}")
        terminal.out.print(line, soft_wrap=True)
    if messages.others:
        terminal.out.print(f"Other messages: {messages.others:,}.", style="dim")
    if not messages.complete:
        terminal.out.print("Only the messages of the newest jobs were counted.", style="dim")
