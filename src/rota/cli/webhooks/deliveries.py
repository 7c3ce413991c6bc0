"""The `rota webhooks` commands that send events, and inspect and replay deliveries."""

import asyncio
import sys
from typing import Annotated, Final

import msgspec
from click.exceptions import Exit

from rota.cli.options import Dsn, Json, Schema, duration_option
from rota.cli.parameters import Argument, Option
from rota.cli.webhooks import inputs
from rota.cli.webhooks.inputs import After, Limit, TargetId, Yes, unquoted
from rota.errors import SettingsError, WebhookNotFound
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.webhooks.io.client import REPLAY_CHUNK, Webhooks
from rota.webhooks.records import Delivery, DeliveryState, Target
lazy from rota.cli.webhooks import output

POLL_S: Final = 0.2
"""How often `test` checks its delivery."""

State = Annotated[
    str | None,
    Option("--state", help=f"Only deliveries in this state: {', '.join(DeliveryState)}.", metavar="STATE"),
]


def emit(  # noqa: PLR0917 - the options of a command
    event_type: Annotated[str, Argument(help="The event's type, such as order.paid.", metavar="TYPE")],
    data: Annotated[str | None, Argument(help="The event's data, as JSON.", metavar="DATA")] = None,
    file: Annotated[
        str | None,
        Option("--file", help="Read the data from a JSON file, or from standard input with -.", metavar="FILE"),
    ] = None,
    tenant: Annotated[str | None, Option("--tenant", help="The event's tenant.", metavar="T")] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Emit an event to the targets that subscribe to its type."""
    value = inputs.read_data(data, file)
    emitted = inputs.run(lambda webhooks: webhooks.emit(event_type, value, tenant=tenant), dsn, schema)
    targets = "1 target" if emitted.deliveries == 1 else f"{emitted.deliveries:,} targets"
    text = f"Event {emitted.id} goes to {targets}." if emitted.deliveries else "No target subscribes to this event."
    output.print_result(text, emitted, as_json=as_json)


def test(
    target: TargetId,
    wait_s: Annotated[
        float, duration_option("--wait", help="How long to wait for the result. 0 only queues the event.")
    ] = 20,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Have a worker send a test event to a target, even one that is off. Exits with 1 unless it is delivered."""

    async def work(webhooks: Webhooks) -> Delivery:
        delivery_id, clock = await webhooks.send_test(unquoted(target)), asyncio.get_running_loop().time
        deadline = clock() + wait_s
        while (delivery := await webhooks.delivery(delivery_id)).state == DeliveryState.PENDING and clock() < deadline:  # noqa: ASYNC110 - another process sends it
            await asyncio.sleep(POLL_S)
        return delivery

    delivery = inputs.run(work, dsn, schema)
    if delivery.state == DeliveryState.DELIVERED:
        text = f"The test event was delivered, with status {delivery.last_status}."
    elif delivery.state != DeliveryState.PENDING:
        text = f"The test event failed: {delivery.last_error}"
    elif wait_s:
        text = f"The test event is still pending. Is a worker running? See: {ROTA} jobs why {delivery.job_id}"
    else:
        text = f"The test event is queued as delivery {delivery.id}."
    output.print_result(text, delivery, as_json=as_json)
    if wait_s and delivery.state != DeliveryState.DELIVERED:
        raise Exit(1)


def deliveries(  # noqa: PLR0917 - the options of a command
    target: Annotated[
        str | None, Argument(help="The target's id. Optional with --event or --event-id.", metavar="TARGET")
    ] = None,
    state: State = None,
    event_type: Annotated[str | None, Option("--event", help="Only events of this type.", metavar="TYPE")] = None,
    event_id: Annotated[
        str | None, Option("--event-id", help="Only this event: the header webhook-id.", metavar="ID")
    ] = None,
    limit: Limit = 20,
    after: After = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """List the deliveries of a target or of an event, newest first."""
    page = inputs.run(
        lambda webhooks: webhooks.deliveries(
            target and unquoted(target),
            state=state,
            event_id=event_id and unquoted(event_id),
            event_type=event_type,
            cursor=after,
            limit=limit,
        ),
        dsn,
        schema,
    )
    if as_json:
        output.print_json({"deliveries": page.items, "next": page.next})
    elif page.items:
        output.print_deliveries(page.items, with_targets=target is None)
        output.print_next(page.next)
    else:
        is_filtered = state or after or event_id or event_type
        terminal.write("No matching deliveries.\n" if is_filtered else "No deliveries yet.\n")


def delivery(
    delivery_id: Annotated[str, Argument(help="The delivery's id.", metavar="DELIVERY")],
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Show a delivery, with its body and the responses to its last 100 tries."""

    async def work(webhooks: Webhooks) -> None:
        found = await webhooks.delivery(unquoted(delivery_id))
        body, tries = await webhooks.body(found), (await webhooks.tries(delivery=found)).items
        if as_json:
            output.print_json({**msgspec.to_builtins(found), "body": body, "log": tries})
        else:
            output.print_delivery(found, body, tries)

    inputs.run(work, dsn, schema)


def log(  # noqa: PLR0917 - the options of a command
    given: Annotated[str, Argument(help="The id of a target, or of one delivery.", metavar="ID")],
    limit: Limit = 20,
    after: After = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Show the time, status and error of each try, newest first."""

    async def work(webhooks: Webhooks) -> None:
        found = await _find(webhooks, given)
        if isinstance(found, Target):
            page = await webhooks.tries(found, cursor=after, limit=limit)
        else:
            page = await webhooks.tries(delivery=found, cursor=after, limit=limit)
        if as_json:
            output.print_json({"tries": page.items, "next": page.next})
        elif page.items:
            output.print_tries(page.items)
            output.print_next(page.next)
        else:
            terminal.write("No more tries.\n" if after else "No tries yet.\n")

    inputs.run(work, dsn, schema)


def replay(  # noqa: PLR0917 - the options of a command
    given: Annotated[str, Argument(help="The id of a target, or of one delivery.", metavar="ID")],
    state: State = None,
    since: Annotated[
        str | None,
        Option("--since", help="Only events from this age or UTC time on: 2h, 2026-01-31T14:00.", metavar="TIME"),
    ] = None,
    until: Annotated[str | None, Option("--until", help="Only events before this age or time.", metavar="TIME")] = None,
    yes: Yes = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Send one delivery again, or all of a target's that are not delivered.

    The target must be on. With --state delivered, the command asks before it sends events that the target already has.
    """
    first, last = inputs.parse_time("--since", since), inputs.parse_time("--until", until)
    if first and last and first >= last:
        raise SettingsError("--since must be earlier than --until.")
    found = inputs.run(lambda webhooks: _find(webhooks, given), dsn, schema)
    if isinstance(found, Delivery):
        if state or since or until:
            raise SettingsError("--state, --since and --until need the id of a target, and this is a delivery's.")
        queued = inputs.run(lambda webhooks: webhooks.replay(found), dsn, schema)
        output.print_result(f"{queued.id} is queued.", {"replayed": 1}, as_json=as_json)
        return
    if state is not None and state.strip().lower() == DeliveryState.DELIVERED:
        inputs.confirm("Send events again that this target has already received?", yes=yes, as_json=as_json)
    count = inputs.run(
        lambda webhooks: webhooks.replay_all(
            found, state=state, since=first, until=last, progress=None if as_json else _print_progress
        ),
        dsn,
        schema,
    )
    text = {0: "No delivery matches.", 1: "1 delivery is queued."}.get(count, f"{count:,} deliveries are queued.")
    output.print_result(text, {"replayed": count}, as_json=as_json)


def _print_progress(count: int) -> None:
    """Reports a long replay on standard error. On a terminal, each line overwrites the previous one."""
    if count >= REPLAY_CHUNK:
        print(f"{count:,} queued…", end="\r" if sys.stderr.isatty() else "\n", file=sys.stderr, flush=True)


async def _find(webhooks: Webhooks, text: str) -> Target | Delivery:
    try:
        return await webhooks.get(unquoted(text))
    except WebhookNotFound:
        pass
    try:
        return await webhooks.delivery(unquoted(text))
    except WebhookNotFound:
        raise WebhookNotFound(f"There is no webhook target or delivery {unquoted(text)}.") from None
