"""Handlers for test_payload_routes.py, at the top of a module so that a child process can import them."""

from dataclasses import dataclass
from pathlib import Path

from django.utils.functional import lazystr
from django.utils.safestring import SafeString

import rota


@dataclass
class Page:
    path: Path
    title: str
    weight: float = 0.0


@dataclass
class Draft(Page):
    author: str = b"Ada"  # It would arrive as Base64 text.


def render(ctx, page: Page):
    ctx.progress(0.5, lazystr("half"), title=SafeString(page.title), path=page.path)
    ctx.enqueue(SafeString("count"), None, tenant=SafeString("acme"), dedupe=rota.open_key(lazystr("key")))
    try:
        ctx.enqueue("render", Draft(page.path, "lost"))
    except rota.PayloadError as error:
        return SafeString(f"{page.path.name} {page.title} {page.weight!r} {error.path}")
    return "the subclass was accepted"


def count(ctx, limit: dict | None):
    return rota.Fail(lazystr(f"got {limit!r}"))


async def render_async(ctx, page: Page):
    return render(ctx, page)


async def count_async(ctx, limit: dict | None):
    return count(ctx, limit)


def declare(app, isolation):
    app.job("render", isolation=isolation)(render_async if isolation == "async" else render)
    app.job("count", isolation=isolation)(count_async if isolation == "async" else count)


# A child process only knows the app that the module declares at import time.
declare(rota.App(), "process")
