"""`rota keys`: lists the keys for which jobs wait, and changes the limit of one."""

from typing import Annotated

import msgspec
from rich.text import Text

from rota.app import App
from rota.cli.commands import Group
from rota.cli.options import Dsn, Json, Schema
from rota.cli.parameters import Argument, Option
from rota.cli.queue.pause import with_app
from rota.errors import JobNotFound, SettingsError
from rota.formats.durations import duration
from rota.formats.hints import ROTA
from rota.formats.text import visible
from rota.io import terminal
from rota.queue.conditions import KeyLimit
from rota.queue.monitor.io.keys import key_backlogs, limit_backlog
from rota.queue.monitor.keys import KEYS_MAX, KEYS_SHOWN, KeyBacklog, describe_change
from rota.queue.payloads.codec import check_text
lazy from rota.cli.queue import audit
lazy from rota.cli.queue.limit import parse_rate

app = Group(help="List the keys that jobs wait for, and change their limits.")


@app.command("list", short_help="List the longest backlogs, and what holds each key.")
def list_keys(
    key: Annotated[str | None, Argument(help="Show only this key.", metavar="KEY")] = None,
    limit: Annotated[int, Option("--limit", min=1, max=KEYS_MAX, help="The most keys.", metavar="N")] = KEYS_SHOWN,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """List the order keys and limit keys for which most jobs wait, and what holds each."""
    check_text("The key", key)

    async def work(program: App) -> None:
        found = await key_backlogs(await program._database(), key=key, limit=limit)
        if as_json:
            terminal.print_json(msgspec.to_builtins(found))
            return
        for one in found.keys:
            _print(one)
        if found.sampled:
            terminal.out.print("The keys come from a sample of the jobs, so short backlogs may be missing.")
        elif not found.keys:
            message = "No job waits for a key." if key is None else "No queued or running job has this key."
            terminal.out.print(message)

    with_app(work, dsn=dsn, schema=schema)


@app.command("limit", short_help="Change a key's limit for the jobs that are already queued.")
def set_limit(  # noqa: PLR0917 - the options of a command
    key: Annotated[str, Argument(help="The key of a KeyLimit.", metavar="KEY")],
    concurrency: Annotated[
        int | None, Option("--concurrency", help="The most jobs that run at once.", metavar="N")
    ] = None,
    rate: Annotated[
        str | None, Option("--rate", help="The most jobs that start in a time: 5/s, 100/15m.", metavar="N/TIME")
    ] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Change the concurrency or the rate of a key's queued and running jobs. A limit that you leave out stays.

    Running jobs continue. Jobs that are enqueued later bring their own limit.
    """
    if concurrency is None and rate is None:
        raise SettingsError("Nothing to change: give --concurrency, --rate, or both.")
    new_rate = None if rate is None else parse_rate(rate)
    limit = KeyLimit(key, concurrency=concurrency, rate=new_rate)

    async def work(program: App) -> None:
        store = await program._store()
        changed = await store.set_key_limit(limit)
        if not changed and await limit_backlog(store.database, key) is None:
            raise JobNotFound(f"No queued or running job has the limit key {key!r}. See {ROTA} keys list.")
        details: dict[str, object] = {"key": key, "concurrency": concurrency, "changed": changed}
        if limit.rate:
            details |= {"rate_count": limit.rate.count, "rate_s": limit.rate.per_s}
        await audit.record(program, "set_key_limit", details, as_json=as_json)
        if as_json:
            terminal.print_json({"changed": changed})
        else:
            terminal.out.print(terminal.plain(describe_change(limit, changed)))

    with_app(work, dsn=dsn, schema=schema)


def _print(one: KeyBacklog) -> None:
    backlog = f"{one.waiting:,} waiting"
    if not one.exact:
        backlog = f"at least {backlog}"
    if one.oldest_wait_s is not None:
        backlog += f", the oldest for {duration(one.oldest_wait_s)}"
    terminal.out.print(Text.assemble((visible(one.key), "bold"), f" ({one.rule}): {backlog}"), soft_wrap=True)
    lines = [hold.words for hold in one.held_by]
    if not lines:
        lines.append("Nothing holds it.")
    if one.first_id is not None:
        lines.append(f"→ {ROTA} jobs why {one.first_id}")
    for line in lines:
        terminal.print_hanging(Text(), Text(line), indent=2)
