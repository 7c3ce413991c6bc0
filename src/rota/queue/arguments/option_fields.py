"""The options of an enqueue as flat fields, for flags, JSON lines, the admin API, forms and stored schedules.

A field has the name of its column or its SQL parameter.
"""

from collections.abc import Mapping
from datetime import datetime
from typing import Annotated, Any, Final, Literal, NamedTuple
from uuid import UUID

from msgspec import Meta

from rota.errors import EnqueueError
from rota.model.stored_options import LEFT_OUT
from rota.queue.arguments.after import IfFailed
from rota.queue.conditions import KeyLimit
from rota.queue.job import REPLACE_RUNNING, Dedupe, OnDuplicate, Scope, replace_key
from rota.queue.limits import Rate

DedupeScope = Literal["open", "queued", "forever", "throttle", "replace", "replace_running", "merge", "debounce"]
# rota.console.parameters reads the extras.
_Seconds = Annotated[float, Meta(extra={"duration": True})]
_Text = Annotated[str, Meta(extra={"verbatim": True})]


class Field(NamedTuple):
    """A part of an option, with its label and placeholder in a form. `build_job` checks its value."""

    option: str
    type: Any
    label: str
    placeholder: str = "None"


FIELDS: Final = {
    "tenant": Field("tenant", _Text, "Tenant"),
    "priority": Field("priority", int, "Priority (higher runs first)", "The task's"),
    "queue": Field("queue", str, "Queue", "The task's"),
    "max_tries": Field("max_tries", int, "Tries", "The task's"),
    "timeout_s": Field("timeout_s", _Seconds, "Timeout of each try", "The task's, or 5m"),
    "delay_s": Field("delay_s", _Seconds, "Delay", "None, or 30s, 5m, 2h"),
    "run_after": Field("run_after", datetime, "Start time"),
    "expires_s": Field("expires", _Seconds, "Expires after", "Never, or 5m"),
    "expires_at": Field("expires", datetime, "Or expires at"),
    "dedupe_key": Field("dedupe", _Text, "Uniqueness key"),
    "dedupe_scope": Field("dedupe", DedupeScope, "Its scope"),
    "dedupe_window_s": Field("dedupe", _Seconds, "Its window", "To throttle or debounce"),
    "order_key": Field("order_key", _Text, "Order key"),
    "limit_key": Field("key_limit", _Text, "Limit key"),
    "key_concurrency": Field("key_limit", int, "Its concurrency", "Any"),
    "key_rate_count": Field("key_limit", int, "Its rate: starts", "Any"),
    "key_rate_s": Field("key_limit", _Seconds, "Per", "1s, 15m"),
    "after": Field("after", _Text | tuple[str, ...], "Run after these jobs", "IDs, separated by commas"),
    "if_failed": Field("if_failed", IfFailed, "If one of them does not succeed"),
    "parent_id": Field("parent", UUID, "Parent job", "None, or an ID"),
    "metadata": Field("metadata", dict[str, Any], "Metadata", "A JSON object"),
}
JOB_FIELDS: Final = {name: field.type for name, field in FIELDS.items()}
SCHEDULE_FIELDS: Final = {
    name: field.type
    for name, field in FIELDS.items()
    if field.option not in LEFT_OUT["schedule"] and field.type is not datetime  # A fixed time fits only one run.
}


def given_fields(source: object) -> dict[str, Any]:
    """Returns the fields that are set, from the attributes of `source`."""
    return {name: value for name in FIELDS if (value := getattr(source, name, None)) is not None}


def as_options(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Converts the fields that are set to arguments of `build_job`. Raises `EnqueueError` if they conflict."""
    if fields.keys() >= {"expires_s", "expires_at"}:
        raise EnqueueError("Give the deadline as a duration or as a time, not both.")
    options = {FIELDS[name].option: value for name, value in fields.items()}
    if "dedupe" in options:
        options["dedupe"] = _dedupe(fields)
    if fields.get("dedupe_scope") == "debounce":
        options.pop("delay_s", None)
    elif fields.get("delay_s") == 0:
        options["delay_s"] = None  # It still overrides a start time that the task declares.
    if "key_limit" in options:
        options["key_limit"] = _key_limit(fields)
    if isinstance(after := fields.get("after"), str):
        options["after"] = after.replace(",", " ").split()
    return options


def _dedupe(fields: Mapping[str, Any]) -> Dedupe:
    key, scope, window_s = fields.get("dedupe_key"), fields.get("dedupe_scope", "open"), fields.get("dedupe_window_s")
    if key is None:
        raise EnqueueError("A scope or a window needs a uniqueness key.")
    if window_s is not None and scope not in ("throttle", "debounce"):
        raise EnqueueError(f"A key with the scope {scope} has no window: use throttle or debounce.")
    if scope in tuple(Scope):
        return Dedupe(key, Scope(scope), window_s=window_s)
    if scope == REPLACE_RUNNING:
        return replace_key(key, cancel_running=True)
    if scope == "debounce" and "delay_s" not in fields:
        raise EnqueueError("A debounce key needs a delay, which each enqueue restarts.")
    return Dedupe(key, Scope.QUEUED, OnDuplicate(scope), window_s, fields["delay_s"] if scope == "debounce" else None)


def _key_limit(fields: Mapping[str, Any]) -> KeyLimit:
    if ("key_rate_count" in fields) != ("key_rate_s" in fields):
        raise EnqueueError("The rate of a limit key needs both a number of starts and a duration.")
    if "limit_key" not in fields or not fields.keys() & {"key_concurrency", "key_rate_count"}:
        raise EnqueueError("Give a limit key together with its concurrency or its rate.")
    rate = Rate(fields["key_rate_count"], fields["key_rate_s"]) if "key_rate_s" in fields else None
    return KeyLimit(fields["limit_key"], concurrency=fields.get("key_concurrency"), rate=rate)
