"""`rota webhooks`: the command group, and its commands that manage targets."""

from typing import Annotated

import msgspec

from rota.cli.commands import Group
from rota.cli.options import Dsn, Json, Schema, duration_option
from rota.cli.parameters import Argument, Option
from rota.cli.webhooks import deliveries, inputs
from rota.cli.webhooks.inputs import After, Limit, SecretFile, TargetId, Yes, unquoted
from rota.errors import SettingsError
from rota.formats.durations import duration
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.io.actor import current_actor
from rota.webhooks.io.client import Webhooks
from rota.webhooks.records import Target
lazy from rota.cli.webhooks import output

app = Group(help="Manage webhook targets, and inspect and replay their deliveries.")

EventTypes = Annotated[
    list[str] | None,
    Option(
        "--event",
        "--events",
        metavar="TYPE",
        help="An event type to receive: order.paid, 'order.*' or '*'. May be repeated or comma-separated.",
    ),
]
Description = Annotated[str | None, Option("--description", help="A note for people.", metavar="TEXT")]
Owners = Annotated[
    list[str] | None,
    Option("--owner", help="Whom to notify when the target is turned off. May be repeated.", metavar="NAME"),
]
HeadersFile = Annotated[
    str | None,
    Option(
        "--headers-file",
        metavar="FILE",
        help="Read secret request headers, one 'Name: value' on each line, from a file or from standard input with -.",
    ),
]
RatePerSecond = Annotated[
    float | None,
    Option("--rate", help="The most requests a second, across all workers. 0 is no limit.", metavar="N"),
]


def _joined(values: list[str] | None) -> str | None:
    return ",".join(values) if values else None


@app.command("add", short_help="Add a target.")
def add(  # noqa: PLR0917 - the options of a command
    url: Annotated[str, Argument(help="Where events are posted.", metavar="URL")],
    events: EventTypes = None,
    tenant: Annotated[
        str | None, Option("--tenant", help="Receive only this tenant's events. Default: all.", metavar="T")
    ] = None,
    description: Description = None,
    owners: Owners = None,
    secret_file: SecretFile = None,
    headers_file: HeadersFile = None,
    rate_per_second: RatePerSecond = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Add a target, and print its secret. Without --event, it receives all events but Rota's alerts."""
    if (secret_file, headers_file) == ("-", "-"):
        raise SettingsError("Only one of --secret-file and --headers-file can read standard input.")
    secret, headers = inputs.read_secret(secret_file), inputs.read_headers(headers_file)
    added = inputs.run(
        lambda webhooks: webhooks.add(
            url,
            event_types=",".join(events or ["*"]),
            tenant=tenant,
            secret=secret,
            description=description or "",
            owners=_joined(owners) or (),
            headers=headers,
            rate_per_second=rate_per_second or 0,
        ),
        dsn,
        schema,
    )
    if as_json:
        output.print_json(added)
        return
    output.print_target(added)
    terminal.write(f"\nThe receiver verifies requests with this secret:\n{added.secret}\n")


@app.command("list", short_help="List targets.")
def list_targets(  # noqa: PLR0917 - the options of a command
    tenant: Annotated[str | None, Option("--tenant", help="Only this tenant's targets.", metavar="T")] = None,
    limit: Limit = 100,
    after: After = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """List targets, oldest first."""
    page = inputs.run(lambda webhooks: webhooks.targets(tenant=tenant, cursor=after, limit=limit), dsn, schema)
    if as_json:
        output.print_json({"targets": page.items, "next": page.next})
    elif page.items:
        output.print_targets(page.items)
        output.print_next(page.next)
    else:
        terminal.write(
            "No matching targets.\n" if tenant or after else f"No targets yet. Run: {ROTA} webhooks add URL\n"
        )


@app.command("show", short_help="Show a target.")
def show(
    target: TargetId,
    with_secret: Annotated[bool, Option("--secret", help="Also print the current secret.")] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Show a target, and count its undelivered events."""

    async def work(webhooks: Webhooks) -> None:
        found = await webhooks.get(unquoted(target))
        counts = await webhooks.counts(found)
        secret = {"secret": await webhooks.secret(found)} if with_secret else {}
        if as_json:
            output.print_json({**msgspec.to_builtins(found), "counts": counts, **secret})
            return
        output.print_target(found, counts)
        if secret:
            terminal.write(f"\n{secret['secret']}\n")

    inputs.run(work, dsn, schema)


@app.command("change", short_help="Change a target.")
def change(  # noqa: PLR0917 - the options of a command
    target: TargetId,
    url: Annotated[str | None, Option("--url", help="Where events are posted.", metavar="URL")] = None,
    events: EventTypes = None,
    description: Description = None,
    owners: Owners = None,
    headers_file: HeadersFile = None,
    remove_headers: Annotated[bool, Option("--remove-headers", help="Remove the target's headers.")] = False,
    rate_per_second: RatePerSecond = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Change a target. --event, --owner and --headers-file replace the whole list, and --owner '' empties it."""
    if remove_headers and headers_file is not None:
        raise SettingsError("Give either --headers-file or --remove-headers, not both.")
    headers = "" if remove_headers else inputs.read_headers(headers_file)
    if all(value is None for value in (url, description, headers, rate_per_second)) and not events and not owners:
        raise SettingsError("Nothing to change: give --url, --event, --description, --owner, --headers-file or --rate.")
    changed = inputs.run(
        lambda webhooks: webhooks.update(
            unquoted(target),
            url=url,
            event_types=_joined(events),
            description=description,
            owners=_joined(owners),
            headers=headers,
            rate_per_second=rate_per_second,
        ),
        dsn,
        schema,
    )
    if as_json:
        output.print_json(changed)
    else:
        output.print_target(changed)


@app.command("remove", short_help="Remove a target and its deliveries.")
def remove(target: TargetId, yes: Yes = False, as_json: Json = False, dsn: Dsn = None, schema: Schema = None) -> None:
    """Remove a target, with its deliveries and their log."""
    found = inputs.run(lambda webhooks: webhooks.get(unquoted(target)), dsn, schema)
    inputs.confirm(f"Remove the target {found.id} with all its deliveries?", yes=yes, as_json=as_json)
    inputs.run(lambda webhooks: webhooks.remove(found), dsn, schema)
    output.print_result(f"{found.id} is removed.", {"id": found.id, "removed": True}, as_json=as_json)


@app.command("enable", short_help="Turn a target on.")
def enable(target: TargetId, as_json: Json = False, dsn: Dsn = None, schema: Schema = None) -> None:
    """Turn a target on, and end its backoff. Its held deliveries are sent only when you replay them."""

    async def work(webhooks: Webhooks) -> tuple[Target, int]:
        found = await webhooks.enable(unquoted(target))
        return found, (await webhooks.counts(found))["held"]

    found, held = inputs.run(work, dsn, schema)
    hint = f" To send its held deliveries ({output.count_text(held)}), run: {ROTA} webhooks replay {found.id}"
    output.print_result(f"{found.id} is on.{hint if held else ''}", found, as_json=as_json)


@app.command("disable", short_help="Turn a target off.")
def disable(
    target: TargetId,
    reason: Annotated[str | None, Option("--reason", help="Why, for operators.", metavar="TEXT")] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Turn a target off. Its deliveries are held, and can be replayed later."""
    why = reason or f"Turned off by {current_actor()}"
    found = inputs.run(lambda webhooks: webhooks.disable(unquoted(target), reason=why), dsn, schema)
    output.print_result(f"{found.id} is off. Its deliveries are held.", found, as_json=as_json)


@app.command("rotate", short_help="Give a target a new secret.")
def rotate(  # noqa: PLR0917 - the options of a command
    target: TargetId,
    overlap_s: Annotated[
        float,
        duration_option("--overlap", help="How long the old secret also signs: seconds, or 2h. Use 0 after a leak."),
    ] = 86_400,
    secret_file: SecretFile = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Give a target a new secret, and print it."""
    given = inputs.read_secret(secret_file)
    secret = inputs.run(
        lambda webhooks: webhooks.rotate_secret(unquoted(target), secret=given, overlap_s=overlap_s), dsn, schema
    )
    output.print_result(secret, {"secret": secret, "overlap_s": overlap_s}, as_json=as_json)
    if not as_json and overlap_s and not terminal.is_piped():
        terminal.write(f"Requests are also signed with the old secret for {duration(overlap_s)}.\n")


app.command(short_help="Send a test event to a target.")(deliveries.test)
app.command(short_help="Emit an event.")(deliveries.emit)
app.command(short_help="List the deliveries of a target or an event.")(deliveries.deliveries)
app.command(short_help="Show a delivery with its body.")(deliveries.delivery)
app.command(short_help="Show the log of tries.")(deliveries.log)
app.command(short_help="Send deliveries again.")(deliveries.replay)
