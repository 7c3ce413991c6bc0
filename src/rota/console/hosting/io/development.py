"""The console of `rota dev` and the demo, with a link that logs in.

The link carries a random key that exists only in this process. It can be opened any number of times, stops working when
the process exits, and leaves no account or session in the database.
"""

import contextlib
import hmac
import secrets
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Final

from starlette.requests import Request
from starlette.responses import RedirectResponse
from starlette.types import Receive, Scope, Send

from rota.app import App
from rota.console import Console
from rota.console.access import Role, User
from rota.console.database_names import accounts_name, shown_names
from rota.console.hosting.io.server import serve
from rota.errors import SettingsError
from rota.settings import Settings

DEVELOPER: Final = User("dev", Role.ADMIN, tenant=None, payloads=True)
PARAMETER: Final = "key"


@contextlib.asynccontextmanager
async def development_console(app: App, *, port: int | None, login: KeyLogin | None = None) -> AsyncIterator[str]:
    """Serves the console on loopback for the duration of the block, and yields the link that logs in.

    Args:
        app: The app. The settings for a deployed console, such as its host and certificate, are ignored.
        port: The port. None takes the setting `console_port`, or any free port if that one is in use.
        login: The console to serve, for a caller that replaces its app later.

    Raises:
        SettingsError: The given port is in use.
    """
    login = login or KeyLogin(app)
    settings = Settings(
        console_port=app.settings.console_port if port is None else port, console_trusted_proxies="none"
    )
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(login.stop)
        try:
            url = await stack.enter_async_context(serve(login, app, settings))
        except SettingsError:
            if port is not None:
                raise
            url = await stack.enter_async_context(serve(login, app, replace(settings, console_port=0)))
        yield f"{url}?{PARAMETER}={login.key}"


class KeyLogin:
    """A console that moves the key from the link into a cookie, and admits the requests that have this cookie."""

    def __init__(self, app: App) -> None:
        self.key = secrets.token_urlsafe(24)
        self.console = self._console_of(app)

    async def use(self, app: App) -> None:
        """Continues with another app. The link stays valid."""
        previous, self.console = self.console, self._console_of(app)
        await previous.stop()

    async def stop(self) -> None:
        """Cancels the console's background tasks."""
        await self.console.stop()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles one ASGI request."""
        request = Request(scope)
        response = RedirectResponse("/", 303, headers={"Cache-Control": "no-store"})
        if self._is_key(request.query_params.get(PARAMETER, "")):
            response.set_cookie(_cookie_name(request), self.key, httponly=True, samesite="lax")
        elif request.method == "POST" and scope["path"] == "/logout" and await self._authenticate(request):
            response.delete_cookie(_cookie_name(request))
        else:
            await self.console(scope, receive, send)
            return
        await response(scope, receive, send)

    def _console_of(self, app: App) -> Console:
        try:
            accounts_name(app.settings)
        except SettingsError:
            if app.settings.console_accounts_database is not None:
                raise
            # The link needs no account, so any database will do.
            app.override(console_accounts_database=shown_names(app.settings)[0])
        return Console(app, authenticate=self._authenticate, accounts=True)

    async def _authenticate(self, request: Request) -> User | None:
        return DEVELOPER if self._is_key(request.cookies.get(_cookie_name(request), "")) else None

    def _is_key(self, text: str) -> bool:
        return hmac.compare_digest(text.encode(errors="replace"), self.key.encode())


def _cookie_name(request: Request) -> str:
    # Browsers share cookies between the ports of a host, and two projects may run at once.
    return f"rota_dev_{request.scope['server'][1]}"
