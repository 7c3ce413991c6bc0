"""A read-only admin endpoint for Starlette, FastAPI and frameworks built on them.

It has no authentication of its own: a function that you supply decides who may see which jobs.
"""

from collections.abc import Awaitable, Callable

from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from rota.app import App
from rota.queue.monitor.overview import Viewer

HEADERS = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}
"""Job data must not be cached for other users, and a browser must never interpret it as anything but JSON."""


def admin_jobs(
    app: App, viewer_of: Callable[[Request], Awaitable[Viewer | None]]
) -> Callable[[Request], Awaitable[Response]]:
    """Creates an endpoint that returns the job counts and the recent failures, as `App.admin_jobs` does.

    Args:
        app: Your app.
        viewer_of: Returns the `Viewer` for a request, or None to reject the request with status 403.

    Returns:
        The endpoint, to be added as a GET route.
    """

    async def endpoint(request: Request) -> Response:
        viewer = await viewer_of(request)
        if viewer is None:
            return JSONResponse({"error": "Only an administrator may see this."}, status_code=403, headers=HEADERS)
        return JSONResponse(await app.admin_jobs(viewer), headers=HEADERS)

    return endpoint
