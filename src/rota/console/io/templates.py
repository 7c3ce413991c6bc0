"""Renders the templates and serves the static files."""

import functools
import hashlib
from dataclasses import dataclass
from datetime import UTC, datetime
from importlib import resources
from typing import Any, Final

import jinja2
from markupsafe import Markup
from starlette.responses import Response

from rota.console import formats
from rota.console.problems import Problem
from rota.formats import viewer_time
from rota.formats.durations import duration
from rota.formats.hints import ROTA, start_worker
from rota.formats.text import visible
from rota.formats.vocabulary import label
from rota.queue.monitor.waits import describe_waits
from rota.runners.monitor.containers import short_digest
from rota.version import __version__

MEDIA_TYPES: Final = {"css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}


@dataclass(frozen=True, slots=True)
class StaticFile:
    """A file in `static/`. Its URL contains `digest`, so browsers may cache it indefinitely."""

    content: bytes
    media_type: str
    digest: str


@functools.cache
def static_files() -> dict[str, StaticFile]:
    """Reads all static files, once."""
    files = {}
    for entry in resources.files("rota.console").joinpath("static").iterdir():
        if media_type := MEDIA_TYPES.get(entry.name.rpartition(".")[2]):
            content = entry.read_bytes()
            files[entry.name] = StaticFile(content, media_type, hashlib.sha256(content).hexdigest()[:12])
    return files


def static_response(name: str) -> Response:
    """Returns a static file."""
    if (file := static_files().get(name)) is None:
        raise Problem(404, "There is no such file.")
    return Response(file.content, media_type=file.media_type, headers={"Cache-Control": "public, max-age=31536000"})


def render(template: str, values: dict[str, Any]) -> bytes:
    """Renders a template. Every value is escaped."""
    return _environment().get_template(template).render(values).encode(errors="replace")


@functools.cache
def _environment() -> jinja2.Environment:
    environment = jinja2.Environment(
        loader=jinja2.PackageLoader("rota.console"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
    )
    environment.globals.update(version=__version__, zone=viewer_time.zone, static_files=static_files())
    environment.globals.update(rota=ROTA, start_worker=start_worker)
    environment.filters.update(
        ago=_ago,
        duration=duration,
        json=formats.pretty_json,
        number=formats.number,
        seconds=formats.seconds,
        short_digest=short_digest,
        time=formats.time,
        clock=formats.clock,
        visible=visible,
        waits=describe_waits,
        label=label,
    )
    return environment


def _ago(at: datetime | None, now: datetime | None = None) -> Markup:
    if at is None:
        return Markup("–")
    text = formats.relative(at, now or datetime.now(UTC))
    return Markup('<time datetime="{}" title="{}">{}</time>').format(f"{at:%FT%T%z}", formats.time(at), text)
