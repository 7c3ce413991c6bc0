"""The flags of `celery worker` that `rota worker` accepts for a Celery app. Its help does not list them."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from math import ceil
from typing import Any, Final

import click

from rota.contrib.celery_app import NEEDS_CELERYS_WORKER
from rota.errors import SettingsError
from rota.settings import checks
from rota.settings.fields import CHECKS

LIKELY_KIB: Final = 10_000
"""From this number on, a memory limit without a unit was probably written for Celery."""
_NOT_NEEDED: Final = "rota worker does not need it."
_REFUSED: Final = ("--detach", "--uid", "--gid", "--purge")
"""Ignoring these would block the calling script, run the tasks with more privileges, or run those to be discarded."""
_REFUSED_POOLS: Final = ("gevent", "eventlet", "custom")
"""Their concurrency would become hundreds of processes."""
_SECONDS: Final = checks.seconds(0, 365 * 86_400)


def _names(text: str) -> list[str]:
    return text.replace(",", " ").split()


def _maximum(text: str) -> int:
    return checks.whole(1, 100_000)(text.partition(",")[0])


@dataclass(frozen=True, slots=True)
class _Flag:
    aliases: str = ""
    parse: Callable[[str], Any] | None = str
    """None for a flag without a value."""
    warning: str | None = None


_FLAGS: Final = {
    "--loglevel": _Flag("-l", CHECKS["log_level"]),
    "--logfile": _Flag("-f"),
    "--hostname": _Flag("-n"),
    "--exclude-queues": _Flag("-X", _names),
    "--include": _Flag("-I", _names),
    "--time-limit": _Flag(parse=_SECONDS),
    "--soft-time-limit": _Flag(parse=_SECONDS),
    "--beat": _Flag("-B", None),
    "--scheduler": _Flag(),
    "--autoscale": _Flag("", _maximum, "rota worker grows to the maximum. Run celery worker for a pool that shrinks."),
    "--task-events": _Flag("-E --events", None, NEEDS_CELERYS_WORKER),
    "--purge": _Flag("--discard", None),
    "--prefetch-multiplier": _Flag(warning=NEEDS_CELERYS_WORKER),
    "--heartbeat-interval": _Flag(warning=NEEDS_CELERYS_WORKER),
    "--pool-start-method": _Flag(warning=NEEDS_CELERYS_WORKER),
    "--pidfile": _Flag(warning=NEEDS_CELERYS_WORKER),
    "--umask": _Flag(warning=NEEDS_CELERYS_WORKER),
    "--executable": _Flag(warning=NEEDS_CELERYS_WORKER),
    "--optimization": _Flag("-O", warning=_NOT_NEEDED),
    "--statedb": _Flag("-S", warning=_NOT_NEEDED),
    "--schedule": _Flag("-s --schedule-filename", warning=_NOT_NEEDED),
    "--disable-prefetch": _Flag(parse=None, warning=_NOT_NEEDED),
    "--without-gossip": _Flag(parse=None, warning=_NOT_NEEDED),
    "--without-mingle": _Flag(parse=None, warning=_NOT_NEEDED),
    "--without-heartbeat": _Flag(parse=None, warning=_NOT_NEEDED),
    "--detach": _Flag("-D", None),
    "--uid": _Flag(),
    "--gid": _Flag(),
}
given: Final[dict[str, str | bool]] = {}
"""The flags on this process's command line."""


def parameters() -> list[click.Parameter]:
    """Returns the flags as options, which store their values in `given`."""

    def remember(_context: click.Context, parameter: click.Parameter, value: Any) -> None:
        if value:
            given[parameter.opts[0]] = value

    return [
        click.Option(
            [_key(name), name, *flag.aliases.split()],
            is_flag=not flag.parse,
            hidden=True,
            expose_value=False,
            callback=remember,
        )
        for name, flag in _FLAGS.items()
    ]


def _key(name: str) -> str:
    return name.removeprefix("--").replace("-", "_")


def argv() -> list[str]:
    """Returns the words that pass the flags on to another worker process."""
    return [name if value is True else f"{name}={value}" for name, value in given.items()]


def translate(flags: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns Rota's own flags with those that Celery's imply, and Celery's under the names that its worker uses.

    Raises:
        SettingsError: A flag is invalid, or can be neither applied nor ignored.
    """
    pool, options = flags.get("pool"), {}
    refused = [f"--pool {pool}"] if pool in _REFUSED_POOLS else [name for name in _REFUSED if name in given]
    if refused:
        raise SettingsError(f"rota worker does not support {', '.join(refused)}. Run celery worker instead.")
    for name, value in given.items():
        try:
            options[_key(name)] = (_FLAGS[name].parse or bool)(str(value))
        except ValueError as error:
            raise SettingsError(f"Invalid {name} {value!r}: {error}.") from None
    implied = {"concurrency": options.pop("autoscale", None), "log_level": options.get("loglevel")}
    if pool == "solo":
        implied |= {"concurrency": 1, "pool": "process"}
    return {**flags, **{name: value for name, value in implied.items() if value}}, options


def for_rota_app(flags: Mapping[str, Any]) -> dict[str, Any]:
    """Returns Rota's own flags with the log level. Raises `SettingsError` for Celery's other flags."""
    if others := [name for name in given if name != "--loglevel"]:
        raise SettingsError(f"Remove the flags that are only for a Celery app: {', '.join(others)}.")
    return {**flags, "log_level": translate({})[0].get("log_level")} if given else dict(flags)


def not_honoured(*, pool: str | None, child_memory: str | None) -> Iterator[tuple[str, str]]:
    """Yields each flag that has no effect or another one than on Celery, and the reason."""
    yield from ((name, warning) for name in given if (warning := _FLAGS[name].warning))
    if pool in ("solo", "threads"):
        yield "--pool", "rota worker runs Celery's tasks in child processes. Run celery worker for another pool."
    if child_memory and child_memory.isdecimal() and (number := int(child_memory)) >= LIKELY_KIB:
        advice = f"For the same limit as there, write {ceil(number / 1024)}Mi."
        yield "--max-memory-per-child", f"rota worker reads {number} as MiB, and celery worker as KiB. {advice}"
