"""The options that a task declares for its jobs, and how those of an enqueue override them."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from msgspec import Struct

from rota.formats.durations import to_seconds
from rota.queue.job import Dedupe, replace_key

_START: Final = ("run_after", "delay_s")


class DeclaredOptions(Struct, frozen=True):
    """A task's `priority` and `options`.

    Attributes:
        priority: The priority of its jobs, if it has one.
        compute: Calls its `options` function, if it has one, for the JSON text of a payload.
    """

    priority: int | None = None
    compute: Callable[[str], Mapping[str, Any]] | None = None

    def for_payload(self, text: str) -> dict[str, Any]:
        """Returns the options of a job with this payload. Raises `EnqueueError` if the function fails."""
        options = {} if self.priority is None else {"priority": self.priority}
        if self.compute is not None:
            options |= {name: value for name, value in self.compute(text).items() if value is not None}
        return options


def overridden(declared: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the options of a job. A given one wins, even None, and a start time replaces one in another form."""
    is_debounced = getattr(given.get("dedupe"), "wait_s", None) is not None
    replaced = _START if is_debounced or given.keys() & _START else ()
    options = {name: value for name, value in declared.items() if name not in replaced} | dict(given)
    key = options.get("dedupe")
    if "dedupe" not in given and isinstance(key, Dedupe) and key.wait_s is not None:
        return _with_start_in_key(options, key, [given[name] for name in _START if given.get(name) is not None])
    return options


def _with_start_in_key(options: dict[str, Any], debounce: Dedupe, starts: list[Any]) -> dict[str, Any]:
    """Lets the start time of an enqueue override the wait of a declared debounce key, which still finds duplicates."""
    if len(starts) != 1:
        return options
    if isinstance(starts[0], datetime):
        return options | {"dedupe": replace_key(debounce.key)}
    return options | dict.fromkeys(_START) | {"dedupe": replace(debounce, wait_s=to_seconds(starts[0]))}
