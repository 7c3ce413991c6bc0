"""Builds the requests for sessions and workspaces from the arguments that `Context` and `App` have in common."""

import inspect
import re
from contextlib import AbstractAsyncContextManager
from typing import Any
from urllib.parse import unquote

from rota.errors import SettingsError
from rota.formats.durations import to_seconds, to_whole_seconds
from rota.interfaces.command_owners import Owners
from rota.interfaces.sessions import SessionRequest, Sessions, org_of
from rota.interfaces.workspaces import Workspace, WorkspaceRequest, Workspaces
from rota.model.runner_labels import parse_labels


def session_request(job_type: str, target: str | None, tenant: str | None, **fields: Any) -> SessionRequest:
    """Returns a request with the default target and tenant filled in. `fields` are those of `SessionRequest`.

    Raises:
        SettingsError: The target needs a tenant, and there is none, or an option is invalid.
    """
    for name, convert in (("timeout_s", to_whole_seconds), ("idle_s", to_whole_seconds), ("wait_s", to_seconds)):
        if name in fields:
            fields[name] = convert(fields[name])
    if not isinstance(spots := fields.get("spot_checks", 0), int) or spots < 0:
        raise SettingsError(f"Invalid spot_checks {spots!r}: use a whole number, 0 or more.")
    for name in ("require_labels", "prefer_labels"):
        try:
            fields[name] = parse_labels(fields.get(name))
        except ValueError as error:
            raise SettingsError(f"Invalid {name}: {error}") from None
    if target is None:
        return SessionRequest(job_type, "CloudPool", tenant or org_of("CloudPool"), select_target=True, **fields)
    return SessionRequest(job_type, target, tenant or org_of(target), **fields)


def enter_workspace(
    sessions: Sessions,
    session: SessionRequest,
    *,
    project: str | None,
    template: str,
    template_version: str | None,
    keep_journal: bool,
    owners: Owners | None = None,
) -> AbstractAsyncContextManager[Workspace]:
    """Returns the context manager of a workspace. The project defaults to that of the prefix, or to the tenant.

    Raises:
        SettingsError: `sessions` is a replacement that cannot open workspaces.
    """
    if not isinstance(sessions, Workspaces):
        raise SettingsError(
            f"The {type(sessions).__name__} that was passed to app.use_sessions cannot open workspaces. Give it a "
            "method workspace(request)."
        )
    if inspect.iscoroutinefunction(session.on_progress):
        raise SettingsError("on_progress is not awaited. Pass a plain function, such as put_nowait of a queue.")
    if project is None:
        named = re.fullmatch("projects/([^/]+)/?", session.prefix or "")
        project = unquote(named[1]) if named else session.tenant
    return sessions.workspace(
        WorkspaceRequest(session, project, template, template_version, keep_journal, owners=owners)
    )
