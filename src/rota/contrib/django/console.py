"""Serves the console from a Django view, under WSGI and ASGI alike.

The view passes each request to the console on the event loop that `app.sync` uses. That loop, its connections and the
console's background tasks are shared by all threads of the process.
"""

import asyncio
import functools
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import quote

from django.core.exceptions import PermissionDenied
from django.db import connections, transaction
from django.http import Http404, HttpRequest, HttpResponse
from django.urls import include, path
from starlette.requests import Request
from starlette.types import ASGIApp, Message, Scope

from rota.app import App, ignored
from rota.console import Console, Role, User
from rota.console.io.call import BODY_BYTES_MAX
from rota.contrib.django import conf, isolation
from rota.contrib.django.project import project_app
from rota.io import sync_bridge

URL_NAME: Final = conf.CONSOLE_URL_NAME
_USER: Final = "rota.django_user"
"""The key of the ASGI scope under which the view passes the user to the console."""


def console_urls(
    app: App | None = None, *, authenticate: Callable[[HttpRequest], User | None] | None = None, accounts: bool = False
) -> Any:
    """Returns the console's URLs, for `path("rota/", console_urls())`. Its first page is named `rota-console`.

    Args:
        app: Your app. The default is `project_app()`.
        authenticate: Returns the console's user for a Django request, or None to refuse it. It may use the ORM. Pass
            `superusers`, or a function of your own. By default the console has its own accounts and login page.
        accounts: With `authenticate`, also offers the console's own accounts and API tokens. Anonymous users then get
            the console's login page instead of `LOGIN_URL`.
    """
    has_own_login = accounts or authenticate is None

    @functools.cache
    def load() -> Console:
        found = app or project_app()
        ignored.log_sources(found)
        ignored.log_ignored(found, runs_tasks=False)
        return Console(found, authenticate=None if authenticate is None else _user_of, accounts=accounts)

    def user_of(request: HttpRequest) -> User | None:
        return None if authenticate is None else authenticate(request)

    def shows_tenant(request: HttpRequest, tenant: str | None) -> bool:
        """Tells the admin whether to link to a job of this tenant. Anybody may open the console's own login page."""
        user = user_of(request)
        return has_own_login if user is None else user.sees(tenant)

    def view(request: HttpRequest, page: str = "") -> HttpResponse:
        scope = _scope_of(request, page)
        scope[_USER] = user_of(request)
        # One byte more than the limit is enough for the console to refuse the request.
        body = request.read(BODY_BYTES_MAX + 1)
        # Open connections would keep Django from dropping its test database.
        with sync_bridge.running_loop(keep_open=not isolation.DATABASES.is_testing()):
            response = sync_bridge.wait_for(_call(load(), scope, body))
        if response.status_code == 401 and not has_own_login and "html" in response["Content-Type"]:
            return _refuse(request)
        return response

    # The console checks for cross-site requests and for a login itself, and uses none of Django's connections.
    vars(view).update(csrf_exempt=True, login_required=False, shows_tenant=shows_tenant)
    for alias in connections:
        transaction.non_atomic_requests(alias)(view)
    return include([path("", view, name=URL_NAME), path("<path:page>", view)])


def superusers(request: HttpRequest) -> User | None:
    """Admits Django's active superusers, as administrators of the whole deployment who may see payloads."""
    user = request.user
    if user.is_active and getattr(user, "is_superuser", False):
        return User(str(user.get_username()), Role.ADMIN, tenant=None, payloads=True)
    return None


async def _user_of(request: Request) -> User | None:
    user: User | None = request.scope[_USER]
    return user


def _refuse(request: HttpRequest) -> HttpResponse:
    """Sends an anonymous user to LOGIN_URL. A user who is logged in would come straight back, and gets a 403."""
    from django.contrib.auth.views import redirect_to_login  # noqa: PLC0415 - imports Django's models

    if getattr(getattr(request, "user", None), "is_authenticated", False):
        raise PermissionDenied("Your account may not use the Rota console.")
    return redirect_to_login(request.get_full_path())


def _scope_of(request: HttpRequest, page: str) -> Scope:
    """Describes a Django request in ASGI's terms. `page` is the part of its path that follows the console's prefix."""
    prefix = request.path.removesuffix(page)
    if page and not (prefix.endswith("/") or page.startswith("/")):
        raise Http404  # The prefix is "rota", and the path is "rotation".
    headers = {name.lower(): value for name, value in request.headers.items() if value} | {"host": request.get_host()}
    return {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "method": request.method,
        "scheme": request.scheme,
        "root_path": prefix.rstrip("/"),
        "path": request.path,
        "raw_path": quote(request.path).encode(),
        "query_string": request.get_full_path().partition("?")[2].encode(),
        "headers": [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers.items()],
        "client": (request.META.get("REMOTE_ADDR") or "", 0),
    }


async def _call(application: ASGIApp, scope: Scope, body: bytes) -> HttpResponse:
    """Runs one request of an ASGI application, and returns its whole response."""
    incoming: asyncio.Queue[Message] = asyncio.Queue()
    incoming.put_nowait({"type": "http.request", "body": body})
    sent: list[Message] = []

    async def send(message: Message) -> None:
        sent.append(message)

    await application(scope, incoming.get, send)
    start, *parts = sent
    response = HttpResponse(b"".join(part.get("body", b"") for part in parts), status=start["status"])
    del response["Content-Type"]
    for name, value in start["headers"]:
        if name.lower() == b"set-cookie":
            response.cookies.load(value.decode("latin-1"))
        else:
            response[name.decode("latin-1")] = value.decode("latin-1")
    return response
