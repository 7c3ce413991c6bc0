"""The operations on webhook targets, and emitting an event.

A target receives event bodies. Adding one, or changing where or what it receives, therefore needs the payload right.
"""

from rota.console.access import Requirement, Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.models.webhooks import (
    EventToEmit,
    SecretRotation,
    TargetChange,
    TargetFilter,
    TargetToAdd,
    TargetToDisable,
    WebhookRef,
    WebhookSecret,
    WebhookTarget,
    WebhookTargets,
    WebhookTest,
    editable_facts,
    joined,
    origin_of,
    target_for,
)
from rota.console.problems import Problem
from rota.console.stale_forms import check_seen
from rota.console.views import Page, Redirect
from rota.webhooks.records import Emitted, Target

section = Section("Webhooks")


@section.operation("GET", "/webhooks/targets", role=Role.VIEWER)
async def list_webhook_targets(call: Call, params: TargetFilter) -> WebhookTargets:
    """List webhook targets, oldest first.

    Only admins get the whole URL, because its path often contains a token.
    """
    page = await call.app.webhooks.targets(
        tenant=params.tenant, cursor=params.cursor, limit=params.limit, viewer=call.user.viewer
    )
    return WebhookTargets([target_for(call.user, target) for target in page], page.next)


@section.operation("GET", "/webhooks/targets/{id}", role=Role.VIEWER)
async def get_webhook_target(call: Call, params: WebhookRef) -> WebhookTarget:
    """Get a webhook target, and count its undelivered events."""
    target = await call.app.webhooks.get(params.id, viewer=call.user.viewer)
    counts = await call.app.webhooks.counts(params.id, viewer=call.user.viewer)
    return WebhookTarget(target_for(call.user, target), counts)


@section.operation("POST", "/webhooks/targets", role=Role.ADMIN, payloads=True, private=["url"])
async def add_webhook_target(call: Call, params: TargetToAdd) -> WebhookSecret:
    """Add a webhook target, and get its secret."""
    added = await call.app.webhooks.add(
        params.url,
        event_types="*" if params.event_types is None else ",".join(params.event_types),
        tenant=_own_tenant(call, params.tenant),
        secret=params.secret,
        description=params.description,
        owners=joined(params.owners) or (),
        headers=params.headers,
        rate_per_second=params.rate_per_second or 0,
    )
    call.audit.update(id=str(added.id), url=origin_of(added.url))
    return WebhookSecret(await call.app.webhooks.get(added.id), added.secret)


@section.operation("PATCH", "/webhooks/targets/{id}", role=Role.ADMIN, private=["url"])
async def change_webhook_target(call: Call, params: TargetChange) -> Target:
    """Change a webhook target.

    Setting `url` or `event_types` needs the right to see payloads. `headers` replaces all headers. If `url` names
    another server, a target with headers needs `headers` or `remove_headers` too.
    """
    if refusal := Requirement(payloads=True).refusal(call.user):
        for field, value in (("url", params.url), ("event_types", params.event_types)):
            if value is not None:
                raise Problem(403, f"{refusal} A target receives the bodies of events.", field=field)
    target = await call.app.webhooks._update(
        params.id,
        url=params.url,
        event_types=joined(params.event_types),
        description=params.description,
        owners=joined(params.owners),
        headers={} if params.remove_headers else params.headers,
        rate_per_second=params.rate_per_second,
        viewer=call.user.viewer,
        check=lambda stored: check_seen(params.seen, editable_facts(stored), subject="This target"),
    )
    if params.url is not None:
        call.audit["url"] = origin_of(target.url)
    return target


@section.operation("DELETE", "/webhooks/targets/{id}", role=Role.ADMIN)
async def remove_webhook_target(call: Call, params: WebhookRef) -> Target:
    """Remove a webhook target, with its deliveries and their log."""
    target = await call.app.webhooks.get(params.id, viewer=call.user.viewer)
    await call.app.webhooks.remove(params.id, viewer=call.user.viewer)
    call.audit["url"] = origin_of(target.url)
    return target


@section.operation("POST", "/webhooks/targets/{id}/enable", role=Role.ADMIN)
async def enable_webhook_target(call: Call, params: WebhookRef) -> Target:
    """Turn a webhook target on, and end its backoff. Its held deliveries stay held until they are replayed."""
    return await call.app.webhooks.enable(params.id, viewer=call.user.viewer)


@section.operation("POST", "/webhooks/targets/{id}/disable", role=Role.ADMIN)
async def disable_webhook_target(call: Call, params: TargetToDisable) -> Target:
    """Turn a webhook target off. Its deliveries are held, and can be replayed later."""
    reason = params.reason or f"Turned off by {call.user.name}"
    return await call.app.webhooks.disable(params.id, reason=reason, viewer=call.user.viewer)


@section.operation("POST", "/webhooks/targets/{id}/rotate", role=Role.ADMIN)
async def rotate_webhook_secret(call: Call, params: SecretRotation) -> WebhookSecret:
    """Give a webhook target a new secret."""
    target = await call.app.webhooks.get(params.id, viewer=call.user.viewer)
    secret = await call.app.webhooks.rotate_secret(
        params.id, secret=params.secret, overlap_s=params.overlap_s, viewer=call.user.viewer
    )
    return WebhookSecret(target, secret)


@section.operation("POST", "/webhooks/targets/{id}/test", role=Role.OPERATOR)
async def send_webhook_test(call: Call, params: WebhookRef) -> WebhookTest:
    """Send a test event to a webhook target, even if it is turned off."""
    return WebhookTest(await call.app.webhooks.send_test(params.id, viewer=call.user.viewer))


@section.operation("POST", "/webhooks/events", role=Role.OPERATOR)
async def emit_webhook_event(call: Call, params: EventToEmit) -> Emitted:
    """Emit an event to the webhook targets that subscribe to its type.

    The event of a tenant's user goes only to that tenant's targets.
    """
    tenant = _own_tenant(call, params.tenant)
    if call.user.tenant is None:
        emitted = await call.app.webhooks.emit(params.type, params.data, tenant=tenant)
    else:
        emitted = await call.app.webhooks._emit_within(call.user.tenant, params.type, params.data)
    call.audit["id"] = str(emitted.id)
    return emitted


def _own_tenant(call: Call, tenant: str | None) -> str | None:
    """Returns the tenant of something new. A tenant's user can name only that tenant, which is also the default."""
    if tenant is not None and not call.user.owns(tenant):
        raise Problem(403, "You can act only for your own tenant.", field="tenant")
    return call.user.tenant or tenant


# Forms


@section.form(add_webhook_target)
def _added(params: TargetToAdd, result: WebhookSecret) -> Page:
    return Page("webhooks/secret.html", {"target": result.target, "secret": result.secret, "overlap_s": None})


@section.form(rotate_webhook_secret)
def _rotated(params: SecretRotation, result: WebhookSecret) -> Page:
    values = {"target": result.target, "secret": result.secret, "overlap_s": params.overlap_s}
    return Page("webhooks/secret.html", values)


@section.form(change_webhook_target)
def _changed(params: TargetChange, result: Target) -> Redirect:
    return Redirect(f"/webhooks/targets/{result.id}", "The target is saved.")


@section.form(remove_webhook_target)
def _removed(params: WebhookRef, result: Target) -> Redirect:
    return Redirect("/webhooks", "The target is removed.")


@section.form(enable_webhook_target)
def _enabled(params: WebhookRef, result: Target) -> Redirect:
    return Redirect(f"/webhooks/targets/{result.id}", "The target is on, and receives new events.")


@section.form(disable_webhook_target)
def _disabled(params: TargetToDisable, result: Target) -> Redirect:
    return Redirect()


@section.form(send_webhook_test)
def _tested(params: WebhookRef, result: WebhookTest) -> Redirect:
    return Redirect(f"/webhooks/deliveries/{result.delivery_id}", "The test event is queued. A worker sends it.")


@section.form(emit_webhook_event)
def _emitted(params: EventToEmit, result: Emitted) -> Redirect:
    if not result.deliveries:
        return Redirect(message=f"No target subscribes to {params.type}, so nothing is sent.", tone="warning")
    targets = "1 target" if result.deliveries == 1 else f"{result.deliveries:,} targets"
    return Redirect("/webhooks", f"The event is emitted to {targets}.")
