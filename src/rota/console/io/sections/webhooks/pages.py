"""The Webhooks pages."""

from typing import Any

from msgspec import Raw

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.webhooks import deliveries, targets
from rota.console.models.webhooks import (
    DeliveryFilter,
    DeliverySearch,
    TargetFilter,
    WebhookPageRef,
    WebhookRef,
    editable_facts,
    target_for,
)
from rota.console.parameters import Params
from rota.console.stale_forms import fingerprint
from rota.console.views import LIVE_S, Page
from rota.queue.monitor.webhook_health import COUNT_MAX
from rota.webhooks.records import ALERTS, DeliveryState

PENDING_LIVE_S = 2.0
"""The page of a pending delivery updates more often, because its user is waiting for the response."""

section = Section("Webhooks")


@section.page("/webhooks")
async def targets_page(call: Call, params: TargetFilter) -> Page:
    """Lists the targets."""
    values = {"page": await targets.list_webhook_targets(call, params), "params": params}
    return Page("webhooks/targets.html", values, live_s=LIVE_S)


@section.page("/webhooks/new", role=Role.ADMIN, payloads=True)
async def new_target_page(call: Call, params: Params) -> Page:
    """Shows the form for a new target."""
    return Page("webhooks/new.html", {"alerts": ALERTS})


@section.page("/webhooks/emit", role=Role.OPERATOR)
async def emit_page(call: Call, params: Params) -> Page:
    """Shows the form for an event."""
    return Page("webhooks/emit.html")


@section.page("/webhooks/targets/{id}")
async def target_page(call: Call, params: DeliveryFilter) -> Page:
    """Shows a target and its deliveries."""
    values = await _target_values(call, params)
    page = await deliveries.list_webhook_deliveries(call, params)
    # A search by type may read many events, so it is not repeated.
    return Page("webhooks/deliveries.html", {**values, "page": page}, live_s=None if params.event_type else LIVE_S)


@section.page("/webhooks/targets/{id}/log")
async def log_page(call: Call, params: WebhookPageRef) -> Page:
    """Shows a target and the log of its tries."""
    values = await _target_values(call, params)
    page = await deliveries.list_webhook_target_tries(call, params)
    return Page("webhooks/log.html", {**values, "page": page}, live_s=LIVE_S)


@section.page("/webhooks/targets/{id}/edit", role=Role.ADMIN)
async def edit_page(call: Call, params: WebhookRef) -> Page:
    """Shows the forms that change a target, rotate its secret and remove it."""
    values = await _target_values(call, params)
    seen = fingerprint(editable_facts(values["target"]))
    return Page("webhooks/edit.html", {**values, "alerts": ALERTS, "seen": seen})


@section.page("/webhooks/targets/{id}/replay", role=Role.OPERATOR)
async def replay_page(call: Call, params: DeliveryFilter) -> Page:
    """Shows the form that replays deliveries in bulk."""
    return Page("webhooks/replay.html", await _target_values(call, params))


@section.page("/webhooks/deliveries")
async def search_page(call: Call, params: DeliverySearch) -> Page:
    """Finds deliveries by their event."""
    values: dict[str, Any] = {"params": params, "page": None}
    if params.event_id or params.event_type:
        values["page"] = page = await deliveries.find_webhook_deliveries(call, params)
        values["targets"] = {
            target_id: target_for(call.user, await call.app.webhooks.get(target_id, viewer=call.user.viewer))
            for target_id in {delivery.target_id for delivery in page.deliveries}
        }
    return Page("webhooks/search.html", values)


@section.page("/webhooks/deliveries/{id}")
async def delivery_page(call: Call, params: WebhookPageRef) -> Page:
    """Shows a delivery, its body and its tries."""
    ref = WebhookRef(id=params.id)
    delivery = await deliveries.get_webhook_delivery(call, ref)
    values = {
        **await _target_values(call, WebhookRef(id=delivery.target_id)),
        "params": params,
        "delivery": delivery,
        "page": await deliveries.list_webhook_delivery_tries(call, params),
        "body": Raw((await deliveries.get_webhook_body(call, ref)).body) if call.user.payloads else None,
    }
    live_s = PENDING_LIVE_S if delivery.state == DeliveryState.PENDING else LIVE_S
    return Page("webhooks/delivery.html", values, live_s=live_s)


async def _target_values(call: Call, params: WebhookRef | WebhookPageRef) -> dict[str, Any]:
    found = await targets.get_webhook_target(call, WebhookRef(id=params.id))
    return {"target": found.target, "counts": found.counts, "count_max": COUNT_MAX, "params": params}
