"""Keeps the passwords of database URLs out of Celery's reports, which do not ask the transport or the backend."""

import functools
import os
import re
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import quote, urlencode
from weakref import WeakSet

from celery.app.utils import filter_hidden_settings

from rota.errors import SettingsError
from rota.formats import dsn as dsns

_URL: Final = re.compile(r"""\b[\w+]{1,40}://\S*?(?=['"]?[,\])}]*(?:\s|$))""")
"""A URL, without the quote and the brackets that may follow it in a report."""
_MAY_HAVE_URL: Final = re.compile(r"ROTA(_\w+)?|\w+_(?i:broker_(read_|write_)?url)")
_SEARCHED: Final = WeakSet[Any]()
"""The apps whose settings were searched for such names."""


def hidden(value: Any) -> Any:
    """Returns a JSON value in which each database URL with a secret has only its servers and its database."""
    if isinstance(value, dict):
        return {key: hidden(item) for key, item in value.items()}
    if isinstance(value, list):
        return [hidden(item) for item in value]
    return _URL.sub(lambda found: _shown(found[0]), value) if isinstance(value, str) else value


def _shown(url: str) -> str:
    return f"{url.partition('://')[0]}://{dsns.show(url).partition('://')[2]}" if dsns.secrets_in(url) else url


@functools.cache
def hide_in_replies() -> None:
    """Registers `inspect conf` and `inspect report` again, as commands that filter the replies of Celery's own."""
    from celery.worker.control import Panel  # noqa: PLC0415 - only for Celery's worker

    for name in ("conf", "report"):
        Panel.register(name=name, **Panel.meta[name]._asdict())(_filtered(Panel.data[name]))


def _filtered(command: Callable[..., Any]) -> Callable[..., Any]:
    return lambda *args, **options: hidden(command(*args, **options))


class _HiddenUrl(str):
    """A URL whose `repr` has no secret."""

    __slots__ = ()

    def __repr__(self) -> str:
        return repr(dsns.show(self))


def hide_in_report(celery: Any) -> None:
    """Replaces each URL whose secret `celery report` would print with an equivalent setting.

    That command has no hook, but it creates the transport before it reads the settings.
    """
    conf = celery.conf
    if celery not in _SEARCHED:
        _SEARCHED.add(celery)
        # Celery recognizes a broker's URL only by a name without a prefix. It also prints all of Django's settings.
        for key in [key for key in conf if isinstance(key, str) and _MAY_HAVE_URL.fullmatch(key)]:
            if repr(masked := _masked(value := conf.get(key))) != repr(value):
                conf.update({key: masked})
    for key in conf._to_keys("result_backend"):
        if _is_reported(url := conf.get(key)):
            conf.update({key: _unreported(url, conf.broker_write_url)})
    if _is_reported(url := conf.result_backend) and (safe := _unreported(url, conf.broker_write_url)) != url:
        os.environ.update({"CELERY_RESULT_BACKEND": safe})  # It overrides the settings.


def refuse_if_reported(celery: Any) -> None:
    """Raises `SettingsError` if `result_backend` has a secret that `hide_in_report` cannot hide."""
    if _is_reported(celery.conf.result_backend):
        celery.connection_for_write().transport  # noqa: B018 - Rota's transport calls hide_in_report
    if _is_reported(celery.conf.result_backend):
        raise SettingsError(
            "celery report would print a secret of result_backend. Write the password percent-encoded before the @, "
            "and put sslpassword into a service file."
        )


def _unreported(url: str, broker_url: str | None) -> str:
    """Returns a `result_backend` for the same database that Celery hides, or the URL itself if there is none."""
    parameters = dsns.parse(url)
    user, password = (quote(parameters.pop(name, ""), safe="") for name in ("user", "password"))
    query = urlencode(parameters | dsns.broker_options(url), safe="/,:", quote_via=quote)
    if not _is_reported(moved := f"rota://{user}:{password}@/?{query}"):
        return moved
    return "rota.contrib.celery:Backend" if url == broker_url else url


def _masked(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _masked(item) for key, item in value.items()}
    return _HiddenUrl(value) if isinstance(value, str) and dsns.secrets_in(value) else value


def _is_reported(backend: object) -> bool:
    return isinstance(backend, str) and dsns.is_broker_url(backend) and _prints_secret(backend)


@functools.lru_cache(maxsize=64)
def _prints_secret(backend: str) -> bool:
    try:
        (printed,) = filter_hidden_settings({"result_backend": backend}).values()
    except ValueError:  # Older versions of Celery fail on such a URL, with an error that can quote the password.
        printed = backend
    return bool(dsns.secrets_in(backend) & dsns.secrets_in(printed))
