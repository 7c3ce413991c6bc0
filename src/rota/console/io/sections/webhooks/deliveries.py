"""The operations on webhook deliveries and their log."""

from uuid import UUID

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.masking import masked_event
from rota.console.io.section import Section
from rota.console.models.webhooks import (
    BulkReplay,
    DeliveryFilter,
    DeliverySearch,
    WebhookBody,
    WebhookDeliveries,
    WebhookPageRef,
    WebhookRef,
    WebhooksReplayed,
    WebhookTries,
    try_for,
)
from rota.console.problems import Problem
from rota.console.views import Redirect
from rota.webhooks.records import Delivery

section = Section("Webhooks")


@section.operation("GET", "/webhooks/targets/{id}/deliveries", role=Role.VIEWER)
async def list_webhook_deliveries(call: Call, params: DeliveryFilter) -> WebhookDeliveries:
    """List a webhook target's deliveries, newest first."""
    return await _page_of(call, params, params.id)


@section.operation("GET", "/webhooks/deliveries", role=Role.VIEWER)
async def find_webhook_deliveries(call: Call, params: DeliverySearch) -> WebhookDeliveries:
    """Find the webhook deliveries of an event or of an event type, newest first."""
    if params.event_id is None and params.event_type is None:
        raise Problem(400, "Give event_id or event_type.", field="event_id")
    return await _page_of(call, params, None)


async def _page_of(call: Call, params: DeliveryFilter | DeliverySearch, target: UUID | None) -> WebhookDeliveries:
    page = await call.app.webhooks.deliveries(
        target,
        state=params.state,
        event_id=params.event_id,
        event_type=params.event_type,
        cursor=params.cursor,
        limit=params.limit,
        viewer=call.user.viewer,
    )
    return WebhookDeliveries(list(page), page.next)


@section.operation("GET", "/webhooks/targets/{id}/tries", role=Role.VIEWER)
async def list_webhook_target_tries(call: Call, params: WebhookPageRef) -> WebhookTries:
    """List the tries of all of a webhook target's deliveries, newest first.

    `response` is null without the right to see payloads.
    """
    page = await call.app.webhooks.tries(params.id, cursor=params.cursor, limit=params.limit, viewer=call.user.viewer)
    return WebhookTries([try_for(call.user, one) for one in page], page.next)


@section.operation("GET", "/webhooks/deliveries/{id}", role=Role.VIEWER)
async def get_webhook_delivery(call: Call, params: WebhookRef) -> Delivery:
    """Get a webhook delivery."""
    return await call.app.webhooks.delivery(params.id, viewer=call.user.viewer)


@section.operation("GET", "/webhooks/deliveries/{id}/body", role=Role.VIEWER, payloads=True)
async def get_webhook_body(call: Call, params: WebhookRef) -> WebhookBody:
    """Get the body that a webhook delivery sends."""
    body = await call.app.webhooks.body(params.id, viewer=call.user.viewer)
    return WebhookBody(await masked_event(call, body))


@section.operation("GET", "/webhooks/deliveries/{id}/tries", role=Role.VIEWER)
async def list_webhook_delivery_tries(call: Call, params: WebhookPageRef) -> WebhookTries:
    """List the tries of a webhook delivery, newest first.

    `response` is null without the right to see payloads.
    """
    page = await call.app.webhooks.tries(
        delivery=params.id, cursor=params.cursor, limit=params.limit, viewer=call.user.viewer
    )
    return WebhookTries([try_for(call.user, one) for one in page], page.next)


@section.operation("POST", "/webhooks/deliveries/{id}/replay", role=Role.OPERATOR)
async def replay_webhook_delivery(call: Call, params: WebhookRef) -> Delivery:
    """Send a webhook delivery again. A pending one becomes due at once. The target must be on."""
    return await call.app.webhooks.replay(params.id, viewer=call.user.viewer)


@section.operation("POST", "/webhooks/targets/{id}/replay", role=Role.OPERATOR)
async def replay_webhook_deliveries(call: Call, params: BulkReplay) -> WebhooksReplayed:
    """Send all matching deliveries of a webhook target again. The target must be on."""
    call.audit["replayed"] = count = await call.app.webhooks.replay_all(
        params.id, state=params.state, since=params.since, until=params.until, viewer=call.user.viewer
    )
    return WebhooksReplayed(count)


@section.form(replay_webhook_delivery)
def _replayed(params: WebhookRef, result: Delivery) -> Redirect:
    return Redirect(message="The delivery is queued.")


@section.form(replay_webhook_deliveries)
def _replayed_all(params: BulkReplay, result: WebhooksReplayed) -> Redirect:
    messages = {0: "No delivery matches.", 1: "1 delivery is queued."}
    message = messages.get(result.replayed, f"{result.replayed:,} deliveries are queued.")
    return Redirect(f"/webhooks/targets/{params.id}", message)
