"""`Section`, with which a module declares the operations and pages of one subject.

```python
section = Section("Pauses")


@section.operation("POST", "/pauses", role=Role.OPERATOR)
async def pause(call: Call, params: NewPause) -> Pause: ...


@section.form(pause)
def _paused(params: NewPause, result: Pause) -> Redirect: ...


@section.page("/pauses")
async def pauses_page(call: Call, params: Params) -> Page: ...
```

The console checks the user's rights, converts the parameters, and records each operation other than a GET in the audit
log. Restricting the data to the user's tenant is the operation's own duty. Heavy queries go through `call.read`.
"""

import inspect
import typing
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from typing import Any

from starlette.responses import Response

from rota.console.access import Requirement, Role
from rota.console.io.call import Call, Visit
from rota.console.io.databases import Background
from rota.console.openapi import Method, Signature
from rota.console.parameters import Params
from rota.console.views import Page, Redirect

Reply = Page | Redirect | Response
type Handler[P: Params, R] = Callable[[Call, P], Awaitable[R]]
type FormReply[P: Params, R] = Callable[[P, R], Page | Redirect]
PublicHandler = Callable[[Visit], Awaitable[Reply]]


@dataclass(slots=True)
class Operation:
    """A route of the API. If it has a `form_reply`, forms can also post to it, at `/actions/NAME`."""

    signature: Signature
    handler: Handler[Any, Any]
    private: Collection[str]
    form_reply: FormReply[Any, Any] | None = None


@dataclass(frozen=True, slots=True)
class PageRoute:
    """A page for authenticated users."""

    path: str
    requirement: Requirement
    params: type[Params]
    handler: Handler[Any, Reply]


@dataclass(frozen=True, slots=True)
class PublicRoute:
    """A route that needs no authentication."""

    method: Method
    path: str
    handler: PublicHandler


@dataclass(slots=True)
class Section:
    """The operations and pages of one subject.

    Attributes:
        title: Groups the operations in the OpenAPI document.
        needs_own_login: The section is left out if the host application authenticates the users.
        shared: With several databases, the section is also served without a database in the URL, from the one that
            has the accounts. This is always so for a section that needs the console's own login.
        combined: Its handlers query all of several databases, and do not use `call.database`.
    """

    title: str
    needs_own_login: bool = False
    shared: bool = False
    combined: bool = False
    operations: list[Operation] = field(default_factory=list)
    pages: list[PageRoute] = field(default_factory=list)
    public_routes: list[PublicRoute] = field(default_factory=list)
    tasks: list[Background] = field(default_factory=list)

    def operation[P: Params, R](
        self,
        method: Method,
        path: str,
        *,
        role: Role,
        payloads: bool = False,
        deployment: bool = False,
        private: Collection[str] = (),
    ) -> Callable[[Handler[P, R]], Handler[P, R]]:
        """Declares an operation. Its name, docstring and annotations go into the OpenAPI document.

        Args:
            method: The HTTP method.
            path: The path below `/api`, with `{field}` for a parameter.
            role: The lowest sufficient role.
            payloads: The user must have the right to see payloads.
            deployment: The user must not be restricted to a tenant.
            private: Parameters to keep out of the audit log, besides those of `audit_details.PRIVATE_WORDS`.
        """

        def declare(handler: Handler[P, R]) -> Handler[P, R]:
            _, params, result = typing.get_type_hints(handler, include_extras=True).values()
            signature = Signature(
                name=handler.__name__,
                tag=self.title,
                method=method,
                path=path,
                description=inspect.getdoc(handler) or "",
                requirement=Requirement(role, payloads, deployment),
                params=params,
                result=result,
            )
            self.operations.append(Operation(signature, handler, private))
            return handler

        return declare

    def form[P: Params, R](self, handler: Handler[P, R]) -> Callable[[FormReply[P, R]], FormReply[P, R]]:
        """Lets forms post to an operation of this section. The decorated function says what the browser shows next."""

        def declare(reply: FormReply[P, R]) -> FormReply[P, R]:
            next(one for one in self.operations if one.handler is handler).form_reply = reply
            return reply

        return declare

    def page[P: Params](
        self, path: str, *, role: Role = Role.VIEWER, payloads: bool = False, deployment: bool = False
    ) -> Callable[[Handler[P, Reply]], Handler[P, Reply]]:
        """Declares a page. Its parameters come from the path and the query string."""

        def declare(handler: Handler[P, Reply]) -> Handler[P, Reply]:
            _, params, _ = typing.get_type_hints(handler).values()
            self.pages.append(PageRoute(path, Requirement(role, payloads, deployment), params, handler))
            return handler

        return declare

    def public(self, method: Method, path: str) -> Callable[[PublicHandler], PublicHandler]:
        """Declares a route that anyone may call, such as the login form."""

        def declare(handler: PublicHandler) -> PublicHandler:
            self.public_routes.append(PublicRoute(method, path, handler))
            return handler

        return declare

    def background(self, task: Background) -> Background:
        """Declares a coroutine that starts once the database is reached, and is cancelled when the console stops."""
        self.tasks.append(task)
        return task
