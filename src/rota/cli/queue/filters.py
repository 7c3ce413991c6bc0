"""The options that select jobs, which `rota jobs list`, `retry`, `move`, `cancel` and `delete` share."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import redirect_stdout, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from typing import Annotated

from rota.cli.options import filter_option, load_app, program_name
from rota.cli.parameters import Option
from rota.errors import RotaError, SettingsError
from rota.formats.vocabulary import label
from rota.io import terminal
from rota.queue.arguments.validation import checked_option
from rota.queue.failures import parse_fingerprint
from rota.queue.job import JobFilter, State
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.monitor.substates import Substate, split_states
lazy from rota.cli.queue.names import parse_states
lazy from rota.io.postgres.database import Database
lazy from rota.queue.monitor.io.listing import kinds_of_tasks, search_filter
lazy from rota.queue.payloads.signatures import Signature

_kinds = partial(filter_option, "--task", help="Only jobs of this task. May be repeated.", metavar="TASK")
_queues = partial(filter_option, "--queue", help="Only jobs in this queue. May be repeated.", metavar="Q")
_tenant = partial(filter_option, "--tenant", help="Only jobs of this tenant.", metavar="T")
_worker = partial(
    filter_option, "--worker", help="Only jobs that this worker is running, or was the last to run.", metavar="NAME"
)
_error = partial(
    filter_option, "--error", help="Only jobs whose last error contains this text, in any letter case.", metavar="TEXT"
)

ListedKinds = Annotated[list[str] | None, _kinds()]
ListedQueues = Annotated[list[str] | None, _queues()]
ListedTenant = Annotated[str | None, _tenant()]
ListedWorker = Annotated[str | None, _worker()]
ListedError = Annotated[str | None, _error()]
Kinds = Annotated[list[str] | None, _kinds(changes=True)]
Queues = Annotated[list[str] | None, _queues(changes=True)]
Tenant = Annotated[str | None, _tenant(changes=True)]
Worker = Annotated[str | None, _worker(changes=True)]
Error = Annotated[str | None, _error(changes=True)]
Message = Annotated[
    str | None,
    filter_option(
        "--message", help="Only jobs with exactly this message, as rota errors lists it.", metavar="TEXT", changes=True
    ),
]
States = Annotated[
    list[str] | None,
    Option(
        "--state",
        help=f"Only jobs in these states, comma-separated: {', '.join(map(label, State))}. "
        "A queued job that is not due is also retrying, suspended, waiting_for_key or scheduled.",
        metavar="STATE",
    ),
]
Older = Annotated[str | None, Option("--older", help="Only jobs older than this: 90s, 15m, 2h, 3d.", metavar="AGE")]
Newer = Annotated[str | None, Option("--since", help="Only jobs newer than this.", metavar="AGE")]
Payload = Annotated[
    list[str] | None,
    Option(
        "--payload",
        help="Only jobs with this argument, such as user_id=7 or order.id=42. May be repeated.",
        metavar="FIELD=VALUE",
    ),
]
Metadata = Annotated[
    list[str] | None,
    Option(
        "--metadata",
        help="Only jobs whose metadata has this value, such as user_id=7. May be repeated.",
        metavar="FIELD=VALUE",
    ),
]
Yes = Annotated[bool, Option("--yes", "-y", help="Do not ask for confirmation.")]
DryRun = Annotated[bool, Option("--dry-run", help="Show what would happen, and change nothing.")]


@dataclass(frozen=True, slots=True)
class Selection:
    """The values of these options. Only a search can check those that are not part of `jobs`."""

    jobs: JobFilter = field(default_factory=JobFilter)
    payload: tuple[PayloadMatch, ...] = ()
    substates: tuple[Substate, ...] = ()
    worker: str | None = None
    queues: tuple[str, ...] = ()
    fingerprint: str | None = None
    metadata: tuple[PayloadMatch, ...] = ()
    signatures: Mapping[str, Signature] | None = None
    error: str | None = None
    message: str | None = None

    async def with_all_kinds(self, database: Database) -> Selection:
        """Returns it so that the name of a Django task selects its jobs on all backends and queues."""
        if not self.jobs.kinds:
            return self
        kinds = await kinds_of_tasks(database, self.jobs.kinds, self.signatures or {})
        return replace(self, jobs=replace(self.jobs, kinds=kinds))

    def as_search(self, *, now: datetime) -> SearchFilter:
        """Converts it. Ages count back from `now`."""
        return replace(
            search_filter(self.jobs, now=now),
            fingerprint=self.fingerprint,
            error=self.error,
            message=self.message,
            metadata=self.metadata,
            payload=self.payload,
            substates=self.substates,
            worker=self.worker,
            queues=self.queues,
            signatures=self.signatures if self.payload else None,
        )


def parse_filter(
    *,
    kinds: Sequence[str] | None,
    states: Sequence[str] | None,
    tenant: str | None,
    older: str | None,
    newer: str | None,
    payload: Sequence[str] | None,
    metadata: Sequence[str] | None,
    worker: str | None,
    queues: Sequence[str] | None,
    error: str | None = None,
) -> Selection:
    """Validates the options, and returns them as a filter."""
    wanted, substates = split_states(parse_states(states or ()))
    names = tuple(kinds) if kinds else None
    jobs = JobFilter(
        kinds=names,
        states=wanted or None,
        tenant=tenant,
        older_s=parse_age(older, "--older"),
        newer_s=parse_age(newer, "--since"),
    )
    return Selection(
        jobs=jobs,
        queues=tuple(checked_option("queue", name) for name in queues or ()),
        metadata=tuple(PayloadMatch.parse(text, "metadata") for text in metadata or ()),
        payload=tuple(PayloadMatch.parse(text) for text in payload or ()),
        substates=substates,
        worker=worker,
        error=error or None,
        signatures=_own_signatures() if payload or (names and "django.conf" in sys.modules) else None,
    )


def _own_signatures() -> Mapping[str, Signature] | None:
    """Returns the parameters of the program's tasks, if there is a program.

    A search without them uses those that workers have stored, or refuses. So a broken program need not stop it.
    """
    # What the program prints during its import is not a result of this command.
    with suppress(RotaError), redirect_stdout(sys.stderr):
        if (name := program_name(None)) is not None:
            return load_app(name)._registry.signatures() or None
    return None


def parse_error_group(text: str | None) -> str | None:
    """Returns the fingerprint for the ID of an error group."""
    if text is None:
        return None
    try:
        return parse_fingerprint(text)
    except ValueError as error:
        raise SettingsError(str(error)) from None


def parse_age(text: str | None, option: str) -> float | None:
    """Returns the value of an option such as `--older 2h` in seconds."""
    if text is None:
        return None
    try:
        return terminal.parse_age(text)
    except ValueError as error:
        raise SettingsError(f"{option}: {error}.") from None
