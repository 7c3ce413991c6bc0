"""Runs an operation for the API or for a form: checks the user's rights, and writes the audit log."""

import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from rota.console import csrf
from rota.console.accounts.errors import AccountError
from rota.console.accounts.io.audit import AuditLog
from rota.console.audit_details import details_of
from rota.console.io import padded_kinds
from rota.console.io.call import Call
from rota.console.io.masking import masked_details, run_masked
from rota.console.io.section import Operation
from rota.console.parameters import Params, from_json, from_text, split_fields
from rota.console.problems import Problem
from rota.console.stale_forms import AskAgain
from rota.console.views import READ_ONLY, Page, Redirect, local_path
from rota.errors import DatabaseError
from rota.io.logs.log import get_logger
from rota.io.logs.redaction import redacted
from rota.io.postgres.database import Database

log = get_logger("rota.console")


async def run_for_api(operation: Operation, call: Call) -> Any:
    """Runs an operation with the parameters of an API request, and returns its result."""
    signature, request = operation.signature, call.request
    if signature.method != "GET":
        csrf.check_api_call(request.headers)
    query = split_fields(request.scope["query_string"])
    if signature.has_body and query:
        name = query[0][0][:100]
        raise Problem(400, f"Send {name!r} in a JSON body, not in the query string.", field=name)
    body = await call.body() if signature.has_body else b""

    def parse() -> Params:
        if signature.has_body:
            return from_json(signature.params, body, path=request.path_params)
        return from_text(signature.params, [*query, *request.path_params.items()], strict=True)

    return (await _run(operation, call, parse))[1]


async def run_for_form(operation: Operation, call: Call) -> Page | Redirect:
    """Runs an operation with the fields of a form, and returns what the browser shows next."""
    assert operation.form_reply is not None, "only operations with a form have this route"
    fields = await call.form()
    try:
        params, result = await _run(operation, call, lambda: from_text(operation.signature.params, fields))
    except AskAgain as refusal:
        page = refusal.page
        back = page.values["back"] or local_path(dict(fields).get("next"))
        return replace(page, values={**page.values, "back": back, "refusal": str(refusal)})
    reply = operation.form_reply(params, result)
    if isinstance(reply, Redirect) and reply.to is None:
        return replace(reply, to=dict(fields).get("next"))
    return reply


async def _run(operation: Operation, call: Call, parse: Callable[[], Params]) -> tuple[Params, Any]:
    signature = operation.signature
    if refusal := signature.requirement.refusal(call.user):
        if signature.method != "GET":
            await _record(operation, call, None, "denied")
        raise Problem(403, refusal)
    if call.read_only and signature.method != "GET":
        raise Problem(503, READ_ONLY)
    params = parse()
    if signature.method == "GET":
        return params, await run_masked(operation.handler, call, await padded_kinds.resolved(call, params))
    outcome = "failed"
    try:
        result = await run_masked(operation.handler, call, params)
        outcome = "ok"
    except (Problem, AccountError) as problem:
        outcome = "denied" if problem.status == 403 else "failed"
        raise
    except DatabaseError:
        outcome = "unknown"  # The database may have committed before it failed.
        raise
    finally:
        call.state.clear_cache()
        await _record(operation, call, params, outcome)
    return params, result


async def _record(operation: Operation, call: Call, params: Params | None, outcome: str) -> None:
    name = operation.signature.name
    details = redacted({**(details_of(params, private=operation.private) if params else {}), **call.audit})
    if params is not None:
        details = masked_details(call, params, details, done=outcome == "ok")
    if call.base:
        details = {"database": call.state.name, **details}

    async def write(database: Database) -> None:
        audit_log = AuditLog(database, keep_days=call.app.settings.console_audit_days)
        await audit_log.record(call.user, name, details=details, outcome=outcome, address=call.address)

    if call.state is not call.databases.main:
        # If the database that has the audit log is unavailable, the one that was changed stores the entry.
        with contextlib.suppress(Problem):
            await call.databases.main.ask(write)
            return
    try:
        await write(call.database)
    except DatabaseError as error:
        # The action may have taken effect, so its response must not become an error.
        log.error(
            "audit entry not stored",
            user=call.user.name,
            action=name,
            details=details,
            outcome=outcome,
            error=str(error),
        )
