"""Turns the results and errors of operations and pages into HTTP responses."""

import re
import secrets
from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import Any, Final

import msgspec
from starlette.responses import HTMLResponse, RedirectResponse, Response

from rota.console import csrf, notices
from rota.console.io import surroundings
from rota.console.io.call import Call, Visit
from rota.console.io.templates import render
from rota.console.problems import ErrorBody, Problem
from rota.console.views import LIVE_S, MenuItem, Page, Redirect, local_path

SECURITY_HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cache-Control": "no-store",
}

_TOKEN: Final = re.compile(r"[\w-]{43}", re.ASCII)


def json_response(value: Any, *, status: int = 200) -> Response:
    """Returns a value as JSON."""
    # msgspec leaves subclasses of str, such as `Advice`, to the hook. It raises TypeError for any other type.
    return Response(msgspec.json.encode(value, enc_hook=str.__str__), status_code=status, media_type="application/json")


def wants_json(visit: Visit) -> bool:
    """Whether the client is a program, or the console's script submitting a form."""
    return visit.path.startswith("/api/") or "rota-form" in visit.request.headers


def redirect_response(visit: Visit, redirect: Redirect) -> Response:
    """Returns a redirect. The console's script gets the location as JSON, so that it can navigate there itself."""
    location = visit.prefix + visit.base + local_path(redirect.to)
    response = json_response({"location": location}) if wants_json(visit) else RedirectResponse(location, 303)
    if redirect.message:
        set_notice(visit, response, notices.Notice(redirect.message, redirect.tone))
    return response


def set_notice(visit: Visit, response: Response, notice: notices.Notice) -> None:
    """Lets the next page show a notice."""
    visit.set_cookie(response, notices.COOKIE, notices.to_cookie(notice), max_age_s=30)


def page_response(
    visit: Visit, page: Page, *, menu: Sequence[MenuItem] = (), can: Callable[[str], bool] = lambda _: False
) -> Response:
    """Renders a page.

    Args:
        visit: The request.
        page: The template and its values.
        menu: The menu items that the user may open.
        can: Returns whether the user may call the operation of this name.
    """
    cookies = visit.request.cookies
    token = cookies.get(csrf.COOKIE, "")
    if not _TOKEN.fullmatch(token):
        token = secrets.token_urlsafe(32)
    notice = None if visit.is_live_update else notices.from_cookie(cookies.get(notices.COOKIE, ""))
    is_get = visit.request.method in ("GET", "HEAD")
    values = {
        "user": visit.user if isinstance(visit, Call) else None,
        "own_login": visit.own_login,
        "url": visit.url,
        "root_url": visit.root_url,
        "database": visit.state.name if visit.base else None,
        "switcher": surroundings.switcher(visit),
        "warnings": surroundings.warnings(visit),
        "path": visit.path,
        "here": visit.here if is_get else "/",
        "repeatable": is_get and not notice,
        "csrf": token,
        "menu": menu,
        "can": can,
        "notice": notice,
        "live_s": page.live_s if is_get else None,
    }
    response = HTMLResponse(render(page.template, {**values, **page.values}), page.status)
    if token != cookies.get(csrf.COOKIE):
        visit.set_cookie(response, csrf.COOKIE, token)
    if notice:
        visit.set_cookie(response, notices.COOKIE, "", max_age_s=0)
    return response


def problem_page(problem: Problem) -> Page:
    """Returns the page for an error. If the error is temporary, the page reloads until it is over."""
    values = {"heading": HTTPStatus(problem.status).phrase.capitalize(), "problem": problem}
    return Page("problem.html", values, live_s=LIVE_S if problem.status == 503 else None, status=problem.status)


def problem_json(problem: Problem) -> Response:
    """Returns an error as JSON."""
    response = json_response(ErrorBody(str(problem), problem.field), status=problem.status)
    if problem.status == 401:
        response.headers["WWW-Authenticate"] = "Bearer"
    return response
