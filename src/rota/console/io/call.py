"""One request to the console, as its operations and pages receive it."""

from collections.abc import Awaitable, Callable, Coroutine, Hashable
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import quote

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response

from rota.app import App
from rota.console import csrf
from rota.console.access import User
from rota.console.formats import path_with_query
from rota.console.io.databases import Databases, DatabaseState
from rota.console.parameters import split_fields
from rota.console.problems import Problem
from rota.io import timeouts
from rota.io.postgres.database import Database
from rota.queue.admin.hidden_fields import HiddenFields
from rota.queue.admin.io.masks import JobMasks

BODY_BYTES_MAX: Final = 1024 * 1024
BODY_TIMEOUT_S: Final = 30.0
CACHE_S: Final = 2.0
"""How long pages share a query's result by default."""


@dataclass(slots=True)
class Visit:
    """A request that need not be authenticated.

    Attributes:
        request: The HTTP request.
        databases: All databases of the console.
        state: The cache and the tasks of the database that the request concerns.
        base: The part of the path that names one of several databases, such as `/db/eu`, or "".
        own_login: Whether the console has its own accounts, rather than the host application's authentication.
    """

    request: Request
    databases: Databases
    state: DatabaseState
    base: str
    own_login: bool

    @property
    def app(self) -> App:
        """The application whose jobs the console shows, on the database that the request concerns."""
        return self.state.app

    @property
    def prefix(self) -> str:
        """The path under which the console is mounted, without a final slash."""
        return quote(self.request.scope.get("root_path", "").rstrip("/"))

    @property
    def path(self) -> str:
        """The requested path below `prefix` and `base`, URL-encoded."""
        return quote(self.request.scope["path"]).removeprefix(self.prefix).removeprefix(self.base) or "/"

    @property
    def here(self) -> str:
        """`path` with the query string."""
        query = quote(self.request.scope["query_string"], safe="%&=+:,/")
        return f"{self.path}?{query}" if query else self.path

    @property
    def address(self) -> str | None:
        """The client's IP address."""
        return None if self.request.client is None else self.request.client.host

    @property
    def is_live_update(self) -> bool:
        """Whether an open page sent this request in the background."""
        return "rota-live" in self.request.headers

    def url(self, path: str, /, **query: Any) -> str:
        """Returns the URL of a path within the console, for the same database as this request."""
        return self.root_url(self.base + path, **query)

    def root_url(self, path: str, /, **query: Any) -> str:
        """Returns the URL of a path that does not depend on this request's database."""
        return self.prefix + path_with_query(path, query)

    def set_cookie(self, response: Response, name: str, value: str, *, max_age_s: int | None = None) -> None:
        """Sets a cookie that only the console receives and that scripts cannot read. An age of 0 deletes it."""
        secure = self.request.scope.get("scheme") == "https"
        response.set_cookie(
            name, value, max_age=max_age_s, path=self.prefix or "/", secure=secure, httponly=True, samesite="lax"
        )

    async def body(self) -> bytes:
        """Reads the body, and refuses one over `BODY_BYTES_MAX` without reading the rest."""
        too_large = Problem(413, f"The body is larger than {BODY_BYTES_MAX // 1024} KiB.", field="body")
        declared = self.request.headers.get("content-length", "")
        if declared.isdecimal() and (len(declared) > 20 or int(declared) > BODY_BYTES_MAX):
            raise too_large
        body = bytearray()
        try:
            async with timeouts.timeout(BODY_TIMEOUT_S):
                async for chunk in self.request.stream():
                    body += chunk
                    if len(body) > BODY_BYTES_MAX:
                        raise too_large
        except TimeoutError, ClientDisconnect:
            raise Problem(408, "The body did not arrive completely.", field="body") from None
        return bytes(body)

    async def form(self) -> list[tuple[str, str]]:
        """Reads the fields of a form, and checks that one of the console's pages sent it."""
        fields = split_fields(await self.body())
        token = dict(fields).get(csrf.FIELD)
        csrf.check_form(self.request.headers, cookie=self.request.cookies.get(csrf.COOKIE), field=token)
        return fields


@dataclass(slots=True)
class Call(Visit):
    """An authenticated request.

    Attributes:
        user: Who sent it.
        read_only: The user may only read, because the database that has the accounts is unavailable.
        home: The one of several databases in which the user's tenant lives, if the app declares that.
        pool: The value of `database`, once it has been opened.
        audit: Facts that an operation adds to its entry in the audit log.
    """

    user: User
    read_only: bool = False
    home: str | None = None
    pool: Database | None = None
    audit: dict[str, Any] = field(default_factory=dict)
    _masks: JobMasks | None = field(default=None, init=False)

    @property
    def database(self) -> Database:
        """The connection pool of the primary."""
        assert self.pool is not None, "the route uses a database"
        return self.pool

    @property
    def shown(self) -> dict[str, DatabaseState]:
        """The named databases that the user may see."""
        return {name: state for name, state in self.databases.named.items() if self.home in (None, name)}

    @property
    def hidden(self) -> HiddenFields:
        """The fields whose values no user may see."""
        return HiddenFields(self.app.settings.console_hidden_fields)

    @property
    def masks(self) -> JobMasks:
        """Reads the masks of jobs from the primary, each once in a request."""
        if self._masks is None:
            self._masks = JobMasks.on(self.database, self.hidden)
        return self._masks

    async def read[T](self, query: Callable[[Database], Coroutine[Any, Any, T]]) -> T:
        """Runs a heavy query on the replica, if there is one that is current, and otherwise on the primary.

        The query must not write or read an unlogged table, and may be called twice.
        """
        replica = self.state.replica
        return await (query(self.database) if replica is None else replica.read(self.database, query))

    async def cached[T](self, key: Hashable, load: Callable[[], Awaitable[T]], *, for_s: float = CACHE_S) -> T:
        """Shares the result of `load` among the users who have the same tenant and rights. Do not modify it."""
        scope = self.user.tenant, self.user.role, self.user.payloads
        return await self.state.cached((scope, key), load, for_s=for_s)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Runs a coroutine in the background, until it ends or the console stops."""
        self.state.spawn(work)
