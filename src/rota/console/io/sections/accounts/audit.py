"""The audit log's page. It is also served if the host application authenticates the users."""

import asyncio
import contextlib
from typing import Annotated

from msgspec import Meta

from rota.app import App
from rota.console.access import Role
from rota.console.accounts.audit import AuditPage, describe_details
from rota.console.accounts.io.audit import ID_MAX, SEARCH_ENTRIES_MAX, SETTING, AuditLog, audit_periods
from rota.console.database_names import base_of
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import ExactName, Name, Params
from rota.console.problems import Problem
from rota.console.views import LIVE_S, Page
from rota.errors import DatabaseError
from rota.formats.units import DAY_S
from rota.retention.periods import CONFIRM_EVERY_S

section = Section("Audit log", shared=True)


@section.background
async def _store_retention(app: App) -> None:
    periods = audit_periods(await app._database(), app.settings.console_audit_days, may_shorten=True)
    while True:
        with contextlib.suppress(DatabaseError):  # The console's requests report it.
            await periods.confirm()
            return
        await asyncio.sleep(CONFIRM_EVERY_S)


class AuditFilter(Params, frozen=True):
    """`search` is text that an entry contains, and `before` is the `next` of the previous page."""

    search: Name | None = None
    tenant: ExactName | None = None
    before: Annotated[int, Meta(ge=1, le=ID_MAX)] | None = None
    limit: Annotated[int, Meta(ge=1, le=500)] = 50


@section.operation("GET", "/audit", role=Role.ADMIN)
async def list_audit_entries(call: Call, params: AuditFilter) -> AuditPage:
    """List logins and actions, newest first. A tenant's admin gets only those of that tenant's users and accounts.

    A search looks at a limited number of entries, so its page may be short or empty and still have a `next`.
    """
    if params.tenant is not None and not call.user.owns(params.tenant):
        raise Problem(403, "You may read only the audit log of your own tenant.", field="tenant")
    return await AuditLog(call.database).read(
        tenant=call.user.tenant or params.tenant, search=params.search or "", before=params.before, limit=params.limit
    )


@section.page("/audit", role=Role.ADMIN)
async def audit_page(call: Call, params: AuditFilter) -> Page:
    """Shows a page of the audit log. Only the newest page changes."""
    values = {
        "found": await list_audit_entries(call, params),
        "filter": params,
        "describe": describe_details,
        "searched": SEARCH_ENTRIES_MAX,
        "keep_days": await _keep_days(call),
        "others": {
            name: call.url(f"{base_of(name)}/audit")
            for name, state in call.shown.items()
            if state is not call.state and not call.base
        },
    }
    return Page("accounts/audit.html", values, live_s=None if params.before else LIVE_S)


async def _keep_days(call: Call) -> float:
    own_days = call.app.settings.console_audit_days
    keep_s = await audit_periods(await call.databases.main.open(), own_days).keep_s(SETTING)
    return own_days if keep_s is None else keep_s / DAY_S
