"""A valid request for each operation and page, and who may send it.

The rights are stated here a second time, so that a test fails if a declaration loses one.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from tests.integration.console.sites import PASSWORD
from tests.integration.console.world import HIDDEN_FIELD, SECRET, Things


@dataclass(frozen=True)
class Sample:
    """A request.

    Attributes:
        role: The lowest role that may send it.
        params: Returns its parameters, given the things that it concerns.
        payloads: It needs the right to see payloads.
        deployment: A tenant's user may not send it.
        selects: It selects things, so for those of another tenant it may succeed and find none.
        creates: It creates a thing, which belongs to the user's tenant if it names none.
    """

    role: str
    params: Callable[[Things], dict] = lambda _: {}
    payloads: bool = False
    deployment: bool = False
    selects: bool = False
    creates: bool = False


viewer, operator, admin = (partial(Sample, role) for role in ("viewer", "operator", "admin"))


def of(thing, **more):
    """Names one of the owner's things by its id."""
    return lambda t: {"id": getattr(t, thing), **more}


def account(**more):
    return lambda t: {"name": t.account, **more}


def schedule(t):
    return {"name": t.name("schedule"), "tenant": t.tenant}


def group(t):
    return {"fingerprint": t.fingerprint}


def tenant(t):
    return {"tenant": t.tenant}


def bulk(t):
    return {"action": "retry", "kind": [t.kind], "state": ["failed"]}


def pause(t):
    return {"scope": "tenant", "name": t.tenant} if t.tenant else {"scope": "kind", "name": t.kind}


def limit_key(t):
    return {"key": t.name(f"{SECRET}-payload")}


def fixed(**params):
    return lambda _: params


EDITED = {"note": "edited", "user": {HIDDEN_FIELD: "(hidden 1)"}}

OPERATIONS = {
    # Accounts
    "list_accounts": admin(),
    "get_account": admin(account()),
    "list_account_tokens": admin(account()),
    "add_account": admin(lambda t: {"name": f"new+{t.word}", "password": PASSWORD, **tenant(t)}, creates=True),
    "change_account": admin(account(role="operator")),
    "set_password": admin(account(password=f"new {PASSWORD}")),
    "unlock_account": admin(account()),
    "remove_account": admin(account()),
    "list_audit_entries": admin(),
    "get_own_account": viewer(),
    "change_own_password": viewer(fixed(password=PASSWORD)),
    "list_tokens": viewer(),
    "create_token": viewer(lambda t: {"name": "script", **tenant(t)}, creates=True),
    "revoke_token": viewer(of("token")),
    # Errors
    "list_error_groups": viewer(tenant, selects=True),
    "get_error_group": viewer(group),
    "retry_error_group": operator(group),
    # Jobs
    "list_jobs": viewer(tenant, selects=True),
    "get_job": viewer(of("failed")),
    "explain_job": viewer(of("blocked")),
    "list_runner_jobs": viewer(of("done")),
    "list_related_jobs": viewer(of("done")),
    "list_job_steps": viewer(of("failed")),
    "get_job_log": viewer(of("failed"), payloads=True),
    "get_job_payload": viewer(of("call"), payloads=True),
    "get_job_result": viewer(of("done"), payloads=True),
    "get_step_result": viewer(of("done", number=1), payloads=True),
    "enqueue_job": operator(lambda t: {"kind": "shared", "payload": t.payload, **tenant(t)}, creates=True),
    "retry_job": operator(of("failed")),
    "correct_job": operator(of("failed", payload=EDITED, restart=True), payloads=True),
    "run_job_now": operator(of("scheduled")),
    "move_job": operator(of("scheduled", to_queue="default"), deployment=True),
    "cancel_job": operator(of("scheduled")),
    "delete_job": operator(of("done")),
    "signal_job": operator(of("waiting", name="approval", value=1)),
    "send_message": operator(of("waiting", name="chat", value=1, key=f"{SECRET}-payload")),
    "skip_job": operator(of("blocking")),
    "wake_job": operator(of("sleeping")),
    "act_on_jobs": operator(lambda t: {"action": "delete", "ids": [t.done, t.failed]}, selects=True),
    "preview_job_action": operator(lambda t: {"action": "delete", "ids": [t.done, t.failed]}, selects=True),
    "preview_bulk_action": operator(bulk, selects=True),
    "start_bulk_action": operator(bulk, selects=True),
    "list_bulk_actions": viewer(),
    "get_bulk_action": viewer(of("bulk")),
    "abort_bulk_action": operator(of("bulk")),
    # Keys, limits and pauses
    "list_keys": viewer(deployment=True),
    "set_key_limit": operator(lambda t: {**limit_key(t), "concurrency": 2}, deployment=True),
    "list_limits": viewer(deployment=True),
    "set_limits": operator(fixed(kind="shared", fleet_limit=2), deployment=True),
    "reset_limits": operator(fixed(kind="shared"), deployment=True),
    "list_pauses": viewer(),
    "preview_pause": operator(pause),
    "pause": operator(pause),
    "resume": operator(pause),
    # The Overview
    "admin_jobs": admin(),
    "get_overview": viewer(),
    "get_series": viewer(),
    "list_workers": viewer(deployment=True),
    "check_health": viewer(deployment=True),
    "list_queues": viewer(),
    "get_slots": viewer(),
    # Schedules
    "list_periodic_tasks": viewer(),
    "get_periodic_task": viewer(fixed(name="clean_up")),
    "run_periodic_task": operator(fixed(name="clean_up"), deployment=True),
    "list_schedules": viewer(tenant, selects=True),
    "get_schedule": viewer(schedule),
    "set_schedule": operator(lambda t: {**schedule(t), "kind": "call", "every_s": 900, "replace": True}, creates=True),
    "run_schedule": operator(schedule),
    "pause_schedule": operator(schedule),
    "resume_schedule": operator(schedule),
    "delete_schedule": operator(schedule),
    # Runners
    "list_runners": viewer(),
    "get_device": viewer(of("device")),
    "list_runner_sessions": viewer(),
    "list_runner_events": admin(),
    "create_pairing_code": admin(tenant, payloads=True, creates=True),
    "rename_device": admin(of("device", name="laptop")),
    "revoke_device": admin(of("device")),
    "disable_runners": admin(tenant, deployment=True),
    "enable_runners": admin(tenant, deployment=True),
    # Webhooks
    "list_webhook_targets": viewer(),
    "get_webhook_target": viewer(of("target")),
    "add_webhook_target": admin(lambda t: {"url": "http://127.0.0.1/new", **tenant(t)}, payloads=True, creates=True),
    "change_webhook_target": admin(of("target", description="changed")),
    "remove_webhook_target": admin(of("target")),
    "enable_webhook_target": admin(of("target")),
    "disable_webhook_target": admin(of("target")),
    "rotate_webhook_secret": admin(of("target")),
    "send_webhook_test": operator(of("target")),
    "emit_webhook_event": operator(lambda t: {"type": "order.paid", "data": t.payload, **tenant(t)}, creates=True),
    "list_webhook_deliveries": viewer(of("target")),
    "find_webhook_deliveries": viewer(lambda t: {"event_type": f"{t.word}.paid"}, selects=True),
    "list_webhook_target_tries": viewer(of("target")),
    "get_webhook_delivery": viewer(of("delivery")),
    "get_webhook_body": viewer(of("delivery"), payloads=True),
    "list_webhook_delivery_tries": viewer(of("delivery")),
    "replay_webhook_delivery": operator(of("delivery")),
    "replay_webhook_deliveries": operator(of("target")),
}

PAGES = {
    "/": viewer(),
    "/account": viewer(),
    "/accounts": admin(),
    "/accounts/{name}": admin(account()),
    "/audit": admin(),
    "/bulk-actions": viewer(),
    "/bulk-actions/new": operator(bulk, selects=True),
    "/bulk-actions/{id}": viewer(of("bulk")),
    "/errors": viewer(tenant, selects=True),
    "/errors/{fingerprint}": viewer(group),
    "/jobs": viewer(tenant, selects=True),
    "/jobs/find": viewer(of("failed")),
    "/jobs/new": operator(),
    "/jobs/{id}": viewer(of("failed")),
    "/jobs/{id}/correct": operator(of("failed"), payloads=True),
    "/jobs/{id}/log": viewer(of("failed"), payloads=True),
    "/jobs/{id}/related": viewer(of("done")),
    "/jobs/{id}/retry": operator(of("failed", restart=True)),
    "/jobs/{id}/steps": viewer(of("failed")),
    "/keys": viewer(deployment=True),
    "/keys/limit": operator(limit_key, deployment=True),
    "/limits": operator(fixed(kind="shared"), deployment=True),
    "/pause": operator(),
    "/periodic": viewer(),
    "/periodic/schedules": viewer(tenant, selects=True),
    "/periodic/schedules/new": operator(),
    "/periodic/schedules/schedule": viewer(schedule),
    "/periodic/task": viewer(fixed(name="clean_up")),
    "/queues": viewer(),
    "/runners": viewer(),
    "/runners/audit": admin(),
    "/runners/devices/{id}": viewer(of("device")),
    "/runners/pair": admin(payloads=True),
    "/slots": viewer(),
    "/webhooks": viewer(),
    "/webhooks/deliveries": viewer(lambda t: {"event_type": f"{t.word}.paid"}, selects=True),
    "/webhooks/deliveries/{id}": viewer(of("delivery")),
    "/webhooks/emit": operator(),
    "/webhooks/new": admin(payloads=True),
    "/webhooks/targets/{id}": viewer(of("target")),
    "/webhooks/targets/{id}/edit": admin(of("target")),
    "/webhooks/targets/{id}/log": viewer(of("target")),
    "/webhooks/targets/{id}/replay": operator(of("target")),
    "/workflows": viewer(tenant, selects=True),
}
