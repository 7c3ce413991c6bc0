"""The options of an enqueue, each declared once: its columns, its check, and what becomes of it.

Statements, COPY, the in-memory store, schedules, fixtures, inputs and displays take their lists from `OPTIONS`. Tests
compare it with the public signatures and with the rules that are written in SQL. See docs/HACKING.md.
"""

import builtins
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, Literal, NamedTuple, cast

import msgspec

TIMEOUT_S_MIN: Final = 0.001
TIMEOUT_S_MAX: Final = 365 * 86_400.0
TIMEOUT_RANGE: Final = f"{TIMEOUT_S_MIN} to {TIMEOUT_S_MAX:,.0f} seconds or a timedelta, or None for no timeout"

Way = Literal["then", "schedule", "tenant"]
"""The ways to enqueue that lack an option: a batch's follow-up, a stored schedule, and a tenant's console user."""


class Check(NamedTuple):
    """The valid values: whole numbers (`int`) or seconds (`float`) in this range, or strings of such a length."""

    type: builtins.type
    lowest: float
    highest: float
    advice: str
    pattern: str | None = None


class Column(NamedTuple):
    """A column of `open_jobs`. Lists show it to `all` readers, only to the job's `owner`, or not as it is stored."""

    name: str
    type: Literal["integer", "double precision", "text", "timestamptz", "uuid"]
    listed: Literal["all", "owner"] | None = "all"


class Option(NamedTuple):
    """One option. If it has a `check`, it is stored as given, and its column and its fields have its name.

    Attributes:
        name: Its keyword.
        check: None if `build_job` converts it with a function of its own.
        inputs: Its attributes of the SQL type `new_job` that are not columns.
        duplicate: The value that a job has after a duplicate with a replace, merge or debounce key. `common` is none
            if the two differ, which `queue/key_sharing.py` must allow, and a debounce takes the new time instead of
            the `earlier` one. `newer` is the duplicate's, if it has one.
            With `separate`, a duplicate whose value the job does not meet becomes a job
            of its own, also with a queued key. Keys that drop a duplicate apply only `later`, and `common` to an
            inherited value.
        retry: What a manual retry of the ended job does with it.
        copy: Whether the console's copy of a job keeps it, has it in the form for editing, or drops it.
        child: Whether a spawned child has only its `own` value, inherits a missing one, must have a `different` one
            than its parent, or gets a `fixed` one.
        label: Its name in displays, which format the value with `template`. None if they place it themselves.
    """

    name: str
    columns: tuple[Column, ...] = ()
    check: Check | None = None
    inputs: tuple[str, ...] = ()
    default: object = None
    duplicate: Literal["kept", "higher", "earlier", "later", "newer", "common", "separate"] = "kept"
    retry: Literal["kept", "reset"] = "kept"
    copy: Literal["kept", "edited", "dropped"] = "dropped"
    child: Literal["own", "inherited", "different", "fixed"] = "own"
    label: str | None = None
    template: str = "{}"


# PostgreSQL limits the size of index entries.
KEY: Final = Check(str, 1, 500, "a string of 1 to 500 characters")

OPTIONS: Final = (
    Option(
        "priority", (Column("priority", "integer"),),
        Check(int, 1 - 2**31, 2**31 - 1, "a whole number. Higher priorities run first"),
        default=0, duplicate="higher", copy="edited", child="inherited",
    ),
    Option("tenant", (Column("tenant", "text"),), duplicate="common", copy="edited", child="inherited"),
    Option(
        "dedupe", (Column("dedupe_key", "text", "owner"), Column("dedupe_scope", "text")), inputs=("dedupe_window_s",),
    ),
    Option("run_after", (Column("run_after", "timestamptz", None),), duplicate="earlier", retry="reset"),
    Option("delay_s", inputs=("delay_s",), duplicate="earlier", retry="reset"),
    Option(
        "max_tries", (Column("max_tries", "integer"),), Check(int, 1, 1000, "a whole number from 1 to 1,000"),
    ),
    Option(
        "timeout_s", (Column("timeout_s", "double precision"),),
        Check(float, TIMEOUT_S_MIN, TIMEOUT_S_MAX, TIMEOUT_RANGE),
        duplicate="newer", copy="edited", label="timeout", template="{:.10g} s for each try",
    ),
    Option("parent", (Column("parent_id", "uuid"),), child="fixed"),
    Option("after", inputs=("after",), duplicate="separate"),
    Option("if_failed", inputs=("if_failed",), default="cancel"),
    Option("metadata", (Column("trace", "text", None),), duplicate="newer"),
    Option(
        "queue", (Column("queue", "text"),),
        Check(str, 1, 100, "1 to 100 lowercase letters, digits and _ - . : @ /, but not 'all'",
              pattern=r"(?!all$)[a-z0-9_.:@/-]+"),
        duplicate="newer", copy="kept", label="queue",
    ),
    Option(
        "expires", (Column("expires_at", "timestamptz"),), inputs=("expires_s",),
        duplicate="later", retry="reset",
    ),
    Option(
        "order_key", (Column("order_key", "text", "owner"),), KEY,
        duplicate="separate", copy="kept", child="different", label="order key",
    ),
    Option(
        "key_limit",
        (Column("limit_key", "text", "owner"), Column("key_concurrency", "integer"),
         Column("key_rate_count", "integer"), Column("key_rate_s", "double precision")),
        duplicate="newer", copy="kept",
    ),
)  # fmt: skip

LEFT_OUT: Final[Mapping[Way, Mapping[str, str]]] = {
    "then": {
        "dedupe": "no other job can stand in for it, because it gets the results of its own batch",
        "after": "it runs after the jobs of its batch",
    },
    "schedule": {
        "dedupe": "its runs have a key of their own, which keeps them from overlapping",
        **dict.fromkeys(("run_after", "delay_s"), "its timing decides when a run starts"),
        **dict.fromkeys(("parent", "after", "if_failed"), "it outlives any job that it could name"),
    },
    "tenant": {
        **dict.fromkeys(("dedupe", "order_key", "key_limit"), "all tenants share the keys"),
        "metadata": "middleware may trust it to identify the caller",
    },
}
"""Why a way lacks an option. It has all others, and every other way has all options."""

COLUMNS: Final = {column: option for option in OPTIONS for column in option.columns}
CHECKS: Final = {option.name: option.check for option in OPTIONS if option.check}
LABELLED: Final = tuple(option.name for option in OPTIONS if option.label)


def refused_by(way: Way, values: Mapping[str, Any]) -> list[str]:
    """Returns the options that this way does not take, among the values of a new job."""
    return [
        option.name
        for option in OPTIONS
        if option.name in LEFT_OUT[way]
        and values.keys() & {*option.inputs, *(column.name for column in option.columns)}
    ]


def labelled(job: object) -> list[tuple[str, str]]:
    """Returns the label and the formatted value of each labelled option that a stored job has."""
    return [
        (option.label, option.template.format(value))
        for option in OPTIONS
        if option.label and (value := getattr(job, option.name)) is not None
    ]


def with_fields[StructT: type[msgspec.Struct]](
    names: Iterable[str] | Mapping[str, Any], *, required: bool = False
) -> Callable[[StructT], StructT]:
    """Returns a decorator that adds missing fields to a Struct: options with a check, or types by name."""
    types = names if isinstance(names, Mapping) else {name: CHECKS[name].type for name in names}

    def extend(base: StructT) -> StructT:
        default = msgspec.NODEFAULT if required else None
        fields: list[Any] = [
            (name, types[name] | None, default) for name in types if name not in base.__struct_fields__
        ]
        namespace = {"__doc__": base.__doc__, "__module__": base.__module__}
        extended = msgspec.defstruct(base.__name__, fields, bases=(base,), namespace=namespace, kw_only=True)
        return cast("StructT", extended)

    return extend
