"""Serves the routes of a single database when the URL names none of several.

A route of one job goes to the database that has the job. Any other page offers the choice, and any other operation is
refused, because guessing could change the wrong database.
"""

import functools
from collections.abc import Sequence
from dataclasses import replace

from starlette.responses import Response

from rota.console.combined.io.fan_out import call_on
from rota.console.combined.io.jobs import locate
from rota.console.database_names import base_of
from rota.console.io import surroundings
from rota.console.io.call import Call
from rota.console.io.routes import Route
from rota.console.io.section import Reply
from rota.console.io.sections.jobs.lookup import JobRef
from rota.console.openapi import Signature
from rota.console.parameters import from_text
from rota.console.problems import Problem
from rota.console.views import Page, Redirect
from rota.model.ids import JobId

_OF_A_JOB = "/jobs/{id}"


def routes(of_named: Sequence[Route]) -> list[Route]:
    """Returns a route without a database for each of these."""
    return [replace(route, handler=functools.partial(_forward, route), uses_database=False) for route in of_named]


def signatures(of_named: Sequence[Signature]) -> list[Signature]:
    """Returns those of these operations that also work without the name of a database."""
    return [one for one in of_named if one.path.startswith(_OF_A_JOB)]


async def _forward(route: Route, call: Call) -> Reply:
    is_page = route.method == "GET" and not route.path.startswith("/api/")
    if not route.path.removeprefix("/api").startswith(_OF_A_JOB):
        names = list(call.shown)
        if is_page and call.home is not None:
            return Redirect(base_of(call.home) + call.here)
        if is_page:
            return Page("combined/choose.html", {"names": {name: base_of(name) for name in names}})
        raise Problem(
            404, f"This needs the name of a database ({', '.join(names)}), as in {base_of(names[0])}{call.path}."
        )
    job_id = JobId(from_text(JobRef, call.request.path_params.items()).id)
    name, _ = await locate(call, job_id, job_id)
    if is_page:
        return Redirect(base_of(name) + call.here)
    found = call_on(call, name)
    response = await route.handler(replace(found, pool=await found.state.open()))
    assert isinstance(response, Response), "an operation of the API returns a response"
    response.headers.update(surroundings.headers(found))
    return response
