"""`rota limit`: changes the concurrency limits and the rate of a kind while its workers run."""

import re
from typing import Annotated

import msgspec

from rota.app import App
from rota.cli.messages import warn
from rota.cli.options import Dsn, Json, Schema
from rota.cli.parameters import Argument, Option
from rota.cli.queue.pause import with_app
from rota.errors import SettingsError
from rota.formats.hints import ROTA
from rota.formats.units import parse_duration
from rota.io import terminal
from rota.io.actor import current_actor
from rota.queue.io.overrides import read_overrides
from rota.queue.limits import Override, Rate
from rota.queue.payloads.codec import check_text
lazy from rota.cli.queue import audit
lazy from rota.cli.queue.names import suggestion
lazy from rota.queue.admin.io.limits import change_limits, remove_limits
lazy from rota.queue.admin.manual import check_limits
lazy from rota.queue.fleet.limit_plan import LimitChange, RateChange
lazy from rota.queue.fleet.overrides import LimitOverride


def limit(  # noqa: PLR0917 - the options of a command
    kind: Annotated[str | None, Argument(help="A task's name.", metavar="TASK")] = None,
    worker_limit: Annotated[
        int | None, Option("--worker-limit", help="The most jobs that run at once, on each worker.", metavar="N")
    ] = None,
    fleet_limit: Annotated[
        int | None, Option("--fleet-limit", help="The most jobs that run at once, on all workers.", metavar="N")
    ] = None,
    rate: Annotated[
        str | None, Option("--rate", help="The most jobs that start in a time: 5/s, 100/15m.", metavar="N/TIME")
    ] = None,
    reset: Annotated[bool, Option("--reset", help="Return to the limits of the code.")] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Override a task's concurrency limits or rate. Workers apply the change within seconds, and until a --reset.

    A limit that you leave out stays. Without options, this lists the limits that were set.
    """
    new_rate = None if rate is None else parse_rate(rate)
    limits = Override(worker_limit, fleet_limit, new_rate)
    if reset and limits:
        raise SettingsError("Give either --reset or new limits, not both.")
    has_task = kind is not None and kind.strip() != ""
    if (reset or limits) and not has_task:
        raise SettingsError(f"Give the task, as in: {ROTA} limit send_email --rate 5/s")
    check_text("The task", kind)
    if kind and limits:
        check_limits(kind, limits)

    async def work(program: App) -> None:
        database = await program._database()
        task = kind
        if kind and limits:
            rate_change = RateChange() if new_rate is None else RateChange(new_rate.count, new_rate.per_s)
            change = LimitChange(worker_limit, fleet_limit, rate_change)
            naming = (await change_limits(database, kind, change, set_by=current_actor())).naming
            task = naming.target.name
            details: dict[str, object] = {"kind": task, "worker_limit": worker_limit, "fleet_limit": fleet_limit}
            if limits.rate:
                details |= {"rate_count": limits.rate.count, "rate_s": limits.rate.per_s}
            await audit.record(program, "set_limits", details, as_json=as_json)
            if naming.warning:
                warn(naming.warning, as_json=as_json)
        elif kind and reset:
            if await remove_limits(database, kind):
                await audit.record(program, "reset_limits", {"kind": kind}, as_json=as_json)
            else:
                hint = suggestion(kind, [one.kind for one in await read_overrides(database)])
                warn(f"No limits were set for {kind}.{hint}", as_json=as_json)
        overrides = [one for one in await read_overrides(database) if task in (None, one.kind)]
        _print(overrides, task, as_json=as_json)

    with_app(work, dsn=dsn, schema=schema)


def parse_rate(text: str, *, flag: str = "--rate") -> Rate:
    """Reads a rate such as `5/s`. Raises `SettingsError` if it is invalid."""
    count, _, window = (part.strip() for part in text.partition("/"))
    if re.match("[A-Za-z]", window):  # `5/s` means `5/1s`.
        window = f"1{window}"
    try:
        return Rate(int(count), parse_duration(window))
    except ValueError:
        raise SettingsError(f"Invalid {flag} {text!r}: write jobs per time, such as 5/s or 100/15m.") from None


def _print(overrides: list[LimitOverride], kind: str | None, *, as_json: bool) -> None:
    if as_json:
        terminal.print_json(msgspec.to_builtins(overrides))
    elif overrides:
        terminal.print_table(
            ("task", "limited to", "since (UTC)", "by"),
            [(one.kind, one.words, f"{one.set_at:%Y-%m-%d %H:%M}", one.set_by) for one in overrides],
        )
    else:
        terminal.out.print(terminal.plain(f"{kind or 'Every task'} has the limits of the code."))
