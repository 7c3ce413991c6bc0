"""Turns sections into routes, and finds the route of a request."""

import functools
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace

from starlette.responses import Response
from starlette.routing import compile_path

from rota.console.io import operations, padded_kinds, responses, surroundings
from rota.console.io.call import Call
from rota.console.io.masking import run_masked
from rota.console.io.section import Operation, PageRoute, Reply, Section
from rota.console.io.sections.webhooks.notices import off_targets
from rota.console.parameters import from_text, split_fields
from rota.console.problems import Problem
from rota.console.views import Page


@dataclass(frozen=True, slots=True)
class Route:
    """A method and a path.

    Attributes:
        method: The HTTP method.
        path: The path, with `{name}` for a parameter.
        handler: Takes a `Visit` if the route is public, and a `Call` otherwise.
        public: Whether it needs no authentication.
        uses_database: Whether the handler needs the request's own database, rather than none or all of them.
    """

    method: str
    path: str
    handler: Callable[..., Awaitable[Reply]]
    public: bool = False
    uses_database: bool = True


class Routes:
    """A routing table. Of several routes with the same method and path, the first is used."""

    def __init__(self, routes: Sequence[Route]) -> None:
        # A fixed path such as /jobs/new takes precedence over /jobs/{id}.
        ordered = sorted(routes, key=lambda route: route.path.count("{"))
        self._routes = [(compile_path(route.path)[0], route) for route in ordered]

    def match(self, path: str) -> list[tuple[Route, dict[str, str]]]:
        """Returns the routes of a path, of any method, with the parameters in the path."""
        path = path.removesuffix("/") or "/"
        found = [(route, match.groupdict()) for pattern, route in self._routes if (match := pattern.fullmatch(path))]
        return [(route, values) for route, values in found if len(values) == len(found[0][1])]


def routes_of(sections: Sequence[Section]) -> list[Route]:
    """Returns the routes of the operations, forms and pages of these sections."""
    routes = []
    for section in sections:
        add = functools.partial(Route, uses_database=not section.combined)
        for operation in section.operations:
            signature = operation.signature
            routes.append(add(signature.method, f"/api{signature.path}", functools.partial(_api_call, operation)))
            if operation.form_reply is not None:
                submit = functools.partial(operations.run_for_form, operation)
                routes.append(add("POST", f"/actions/{signature.name}", submit))
        routes += [add("GET", page.path, functools.partial(_page, page)) for page in section.pages]
        routes += [add(route.method, route.path, route.handler, public=True) for route in section.public_routes]
    return routes


async def _api_call(operation: Operation, call: Call) -> Response:
    return responses.json_response(await operations.run_for_api(operation, call))


async def _page(page: PageRoute, call: Call) -> Reply:
    if refusal := page.requirement.refusal(call.user):
        raise Problem(403, refusal)
    fields = [*split_fields(call.request.scope["query_string"]), *call.request.path_params.items()]
    reply = await run_masked(page.handler, call, await padded_kinds.resolved(call, from_text(page.params, fields)))
    await surroundings.note_used_pages(call)
    if isinstance(reply, Page) and (targets := await off_targets(call)):
        return replace(reply, values={**reply.values, "off_targets": targets})
    return reply
