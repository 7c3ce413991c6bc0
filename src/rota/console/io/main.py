"""`Console`, the ASGI application: routes requests, authenticates them, and turns errors into responses."""

import functools
import importlib
import pkgutil
from collections.abc import Sequence
from dataclasses import replace

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.types import Receive, Scope, Send

from rota.app import App
from rota.console import openapi
from rota.console.combined.io import forwarding
from rota.console.combined.io.jobs import section as combined_jobs
from rota.console.combined.io.overview import section as combined_overview
from rota.console.database_names import base_of, name_in
from rota.console.formats import path_with_query
from rota.console.io import responses, sections, surroundings
from rota.console.io.authentication import Authenticate, apply_to_known_logins, authenticated, require_accounts
from rota.console.io.call import Call, Visit
from rota.console.io.databases import Databases
from rota.console.io.routes import Route, Routes, routes_of
from rota.console.io.section import Reply, Section
from rota.console.io.templates import static_response
from rota.console.notices import Notice
from rota.console.problems import Problem, interrupted, problem_of, timed_out
from rota.console.views import SESSION_ENDED, Page, Redirect
from rota.formats import viewer_time
from rota.io.logs.log import get_logger
from rota.io.loop_local import LoopLocal
from rota.io.postgres.error_classes import is_timeout

log = get_logger("rota.console")


class Console:
    """The web console and the admin API, as an ASGI application.

    ```python
    api.mount("/rota", Console(app))
    ```

    Args:
        app: The app whose jobs it shows. The console uses the app's connection pool. If the app has several
            databases and selects none of them, the console shows them all.
        authenticate: Replaces the console's own accounts with the host application's authentication. It gets the
            Starlette request and returns a `User`, or None to refuse the request. It may be a coroutine function.
        login_url: With `authenticate`, the page to which refused browsers are sent, with a `next` parameter.
        accounts: With `authenticate`, also offers the console's own accounts and API tokens, to the requests for which
            `authenticate` returns None.
    """

    def __init__(
        self,
        app: App,
        *,
        authenticate: Authenticate | None = None,
        login_url: str | None = None,
        accounts: bool = False,
    ) -> None:
        self._authenticate = authenticate
        self._login_url = login_url
        self._own_login = own_login = accounts or authenticate is None
        self._sections = [one for one in _all_sections() if own_login or not one.needs_own_login]
        self._operations = {one.signature.name: one for section in self._sections for one in section.operations}
        self._pages = {page.path: page for section in self._sections for page in section.pages}
        tasks = [task for section in self._sections for task in section.tasks]
        self._databases = LoopLocal(lambda: Databases(app, tasks, own_login=own_login))

    async def start(self) -> None:
        """Checks the database schema and starts the background tasks. The first request does this too.

        Raises:
            DatabaseError: The database is unavailable or cannot be used. With several databases, all of them are.
        """
        await self._databases.get().start()

    async def stop(self) -> None:
        """Cancels the background tasks of the running event loop. The app stays open."""
        await self._databases.stop()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serves one ASGI connection."""
        if scope["type"] == "lifespan":
            await receive()
            await send({"type": "lifespan.startup.complete"})
            await receive()
            await self.stop()
            await send({"type": "lifespan.shutdown.complete"})
        elif scope["type"] == "websocket":
            await send({"type": "websocket.close"})
        else:
            visit = self._visit(Request(_with_prefix(scope), receive))
            is_api = visit.path.startswith("/api/")
            with viewer_time.using("" if is_api else visit.request.cookies.get(viewer_time.COOKIE, "")):
                response = await self._respond(visit)
            for name, value in responses.SECURITY_HEADERS.items():
                response.headers.setdefault(name, value)
            await response(scope, receive, send)

    # Routing

    @functools.cached_property
    def _routes(self) -> Routes:
        """The routes of a console with one database."""
        return Routes(self._routes_of(self._sections))

    @functools.cached_property
    def _named_routes(self) -> Routes:
        """With several databases, the routes below the name of one."""
        return Routes(self._routes_of(self._named_sections))

    @functools.cached_property
    def _root_routes(self) -> Routes:
        """With several databases, the routes without the name of one."""
        return Routes([*self._routes_of(self._root_sections), *forwarding.routes(routes_of(self._named_sections))])

    @property
    def _named_sections(self) -> list[Section]:
        return [one for one in self._sections if not one.needs_own_login]

    @property
    def _root_sections(self) -> list[Section]:
        return [combined_overview, combined_jobs, *(one for one in self._sections if one.needs_own_login or one.shared)]

    def _routes_of(self, served: Sequence[Section]) -> list[Route]:
        return [
            Route("GET", "/static/{name}", _static_file, public=True, uses_database=False),
            Route("GET", "/api/openapi.json", self._openapi_document, public=True, uses_database=False),
            *routes_of(served),
        ]

    def _visit(self, request: Request) -> Visit:
        databases = self._databases.get()
        name = name_in(request.scope["path"].removeprefix(request.scope["root_path"]))
        if name is not None and name in databases.named:
            return Visit(request, databases, databases.named[name], base_of(name), self._own_login)
        return Visit(request, databases, databases.main, "", self._own_login)

    def _routes_for(self, visit: Visit) -> Routes:
        if visit.base:
            return self._named_routes
        return self._root_routes if visit.databases.named else self._routes

    async def _respond(self, visit: Visit) -> Response:
        request, routes = visit.request, self._routes_for(visit)
        found = routes.match(request.scope["path"].removeprefix(request.scope["root_path"] + visit.base))
        method = "GET" if request.method == "HEAD" else request.method
        route, request.scope["path_params"] = next((one for one in found if one[0].method == method), (None, {}))
        has_started = False
        try:
            if route is None:
                raise Problem(405, f"This URL does not accept {method}.") if found else Problem(404, "No such page.")
            if route.uses_database or not route.public:
                visit.databases.watch()
            if not route.public:
                visit = call = await authenticated(visit, self._authenticate)
                if route.uses_database:
                    visit = replace(call, pool=await call.state.open())
            elif route.uses_database:
                await require_accounts(visit)
            has_started = True
            response = self._response(visit, await route.handler(visit))
            if route.uses_database and method != "GET" and not visit.base:
                await apply_to_known_logins(visit)
        except HTTPException:
            # The host's `authenticate` raised it, so the host's handlers turn it into a response.
            raise
        except Exception as error:
            problem = _problem_of(visit, error)
            is_action = route is not None and not route.public and method != "GET"
            # A `Problem` from the action itself is a deliberate refusal.
            if is_action and problem.status >= 500 and not (has_started and problem is error):
                problem = interrupted(problem, has_started=has_started)
            response = self._error_response(visit, problem)
            if response.status_code == 405:
                response.headers["Allow"] = ", ".join(sorted({one.method for one, _ in found}))
        response.headers.update(surroundings.headers(visit))
        return response

    async def _openapi_document(self, visit: Visit) -> Response:
        async def build() -> Response:
            served, named = self._sections, list[Section]()
            if visit.base:
                served = self._named_sections
            elif visit.databases.named:
                served, named = self._root_sections, self._named_sections
            signatures = [one.signature for section in served for one in section.operations]
            of_named = [one.signature for section in named for one in section.operations]
            signatures += forwarding.signatures(of_named)
            return responses.json_response(openapi.document(signatures, prefix=visit.url(""), named=of_named))

        cached = await visit.state.cached(("openapi", visit.url("")), build, for_s=3600)
        return Response(cached.body, media_type=cached.media_type)

    # Responses

    def _response(self, visit: Visit, reply: Reply) -> Response:
        if isinstance(reply, Redirect):
            return responses.redirect_response(visit, reply)
        if not isinstance(reply, Page):
            return reply
        if not isinstance(visit, Call):
            return responses.page_response(visit, reply)
        user, pages, items = visit.user, self._pages, surroundings.menu(visit)
        menu = [item for item in items if item.path in pages and not pages[item.path].requirement.refusal(user)]

        def can(name: str, *, read_only: bool = visit.read_only) -> bool:
            signature = self._operations[name].signature
            return not signature.requirement.refusal(user) and (signature.method == "GET" or not read_only)

        return responses.page_response(visit, reply, menu=menu, can=can)

    def _error_response(self, visit: Visit, problem: Problem) -> Response:
        if responses.wants_json(visit) or visit.is_live_update:
            return responses.problem_json(problem)
        if problem.status == 401 and (login := self._login_page(visit)):
            response = RedirectResponse(login, 303)
            if visit.request.method == "POST":
                responses.set_notice(visit, response, Notice(SESSION_ENDED, "warning"))
            return response
        return self._response(visit, responses.problem_page(problem))

    def _login_page(self, visit: Visit) -> str | None:
        """Returns the URL at which an anonymous browser can log in, and then return."""
        here = visit.base + (visit.here if visit.request.method == "GET" else "/")
        if self._login_url is None:
            if not visit.own_login:
                return None
            return visit.root_url("/login", next=None if here == "/" else here)
        query = path_with_query("", {"next": visit.prefix + here})
        return self._login_url + (query.replace("?", "&", 1) if "?" in self._login_url else query)


@functools.cache
def _all_sections() -> Sequence[Section]:
    modules = [
        importlib.import_module(one.name) for one in pkgutil.walk_packages(sections.__path__, f"{sections.__name__}.")
    ]
    return [module.section for module in modules if isinstance(getattr(module, "section", None), Section)]


def _problem_of(visit: Visit, error: Exception) -> Problem:
    """Returns what the client learns of an error, and logs the rest."""
    problem = timed_out() if is_timeout(error) else problem_of(error)
    if problem is None:
        log.error("console request failed", path=visit.path, exc_info=error)
        return Problem(500, "The console has a bug. Its log has the details.")
    if problem.status == 503 and problem is not error:
        log.warning("console is unavailable", path=visit.path, error=str(error))
    return problem


def _with_prefix(scope: Scope) -> Scope:
    """Returns a scope whose `path` starts with `root_path`. Servers and proxies differ in whether it does."""
    prefix, path = scope.get("root_path", "").rstrip("/"), scope["path"]
    return {**scope, "root_path": prefix, "path": path if f"{path}/".startswith(f"{prefix}/") else prefix + path}


async def _static_file(visit: Visit) -> Response:
    return static_response(visit.request.path_params["name"])
