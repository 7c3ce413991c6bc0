"""Generates the reference pages from the code.

The pages are committed, so that they can be read in a checkout. A tidy test fails if one is out of date.
"""

import dataclasses
import inspect
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from typing import Any, Final

import msgspec

import rota
import rota.testing
from rota.cli.commands import subcommands
from rota.cli.main import app as rota_command
from rota.model.metrics import Metric
from rota.model.stored_options import OPTIONS
from rota.queue.monitor.io import metrics as worker_metrics
from rota.runners.gateway.io import metrics as gateway_metrics
from rota.settings.fields import DATABASE_TABLES, LIMIT_TABLES
from rota.slots.server.io import metrics as exec_server_metrics
from rota.steps.io.step_try import StepCall
from rota.worker.handlers.job_options import TASK_DEFAULTS
from tools.docs import api
from tools.docs.markup import anchor_of, escaped, table

NOTICE: Final = "<!-- Generated from the code by `./dev docs`. Do not edit. -->\n"

API_SECTIONS: Final = {
    "The application": "App",
    "Tasks": "Task Blueprint Depends resource",
    "Inside a task": "Context current CurrentStep Suspended",
    "Outcomes that a task can return or raise": "Retry Fail Snooze Again Yield GiveBack Cancelled",
    "Retry policies and rate limits": "Exponential Fixed Rate",
    "Uniqueness keys": "open_key queued_key forever_key replace_key merge_key debounce_key throttle_key",
    "Jobs and batches": (
        "NewJob PendingJob Enqueued EnqueuedBatch BatchStatus BatchCounts BatchResult JobFailure JobStatus State "
        "ListedJob JobChanges StreamItem Schedule"
    ),
    "Workers": "Worker",
    "Runners": "Session Workspace ComputePolicy Media",
}
"""The order of the API page. Public names that are not listed here follow under "Other names"."""

INDIRECT_SECTIONS: Final = {
    "Commands on exec servers": ("rota.interfaces.commands", "Options Run Receipt"),
    "Options and results of sessions": (
        "rota.interfaces.sessions",
        "SessionOptions OpResult FfmpegRun FfmpegProgress FfmpegDone CommandProgress Probed Stat Transferred Published",
    ),
    "Options and results of workspaces": (
        "rota.interfaces.workspaces",
        "WorkspaceOptions WorkspaceEntry ExecDone WorkspaceStatus Recovery",
    ),
}
"""Types that handlers receive from `ctx.exec`, `ctx.session` and `ctx.workspace`, and never import."""


def pages() -> dict[str, str]:
    """Returns the text of each generated page, by its path in the repository."""
    generators = {
        "api": api_page,
        "errors": errors_page,
        "testing": testing_page,
        "commands": commands_page,
        "settings": settings_page,
        "metrics": metrics_page,
    }
    return {f"docs/reference/{name}.md": "\n\n".join([*page(), NOTICE]) for name, page in generators.items()}


def api_page() -> Iterator[str]:
    yield "# Python API"
    yield "Import these names from `rota`. [Errors](errors.md) and [`rota.testing`](testing.md) have their own pages."
    sections = list(_api_sections())
    headings = [text.removeprefix("## ") for text in sections if text.startswith("## ")]
    yield "\n".join(f"- [{heading}](#{anchor_of(heading)})" for heading in headings)
    yield from sections


def _api_sections() -> Iterator[str]:
    yield "## Task options"
    yield (
        "Pass these to [`@app.task`](#apptask) or [`@app.job`](#appjob): `@app.task(max_tries=5)`. Only `@app.job` "
        "takes `payload`.\nA `Duration` is a number of seconds or a `timedelta`. An argument or attribute named "
        "`kind` is a task or its name."
    )
    yield api.options_table("rota.worker.handlers.job_options.HandlerOptions", TASK_DEFAULTS)
    yield "## Enqueue options"
    yield (
        "Pass these to a task's [`using`](#taskusing) or to [`app.enqueue`](#appenqueue): "
        "`send_email.using(priority=5).enqueue(7)`.\nOnly `using` takes `database`."
    )
    enqueue_defaults = {option.name: option.default for option in OPTIONS}
    yield api.options_table("rota.worker.handlers.job_options.EnqueueOptions", enqueue_defaults)
    yield "## Step options"
    yield 'Pass these to [`ctx.step`](#contextstep): `await ctx.step("charge", charge, card, max_tries=5)`.'
    step_defaults = {field.name: field.default for field in msgspec.structs.fields(StepCall)}
    yield api.options_table("rota.worker.io.execution.ctx.step_options.StepOptions", step_defaults)
    listed = {name for names in API_SECTIONS.values() for name in names.split()}
    others = [name for name in rota.__all__ if name not in listed and not _is_error(name) and name != "__version__"]
    for heading, names in {**API_SECTIONS, "Other names": " ".join(others)}.items():
        yield f"## {heading}"
        yield _entries("rota", names.split())
        if names == "App":
            yield "## Without asyncio: app.sync"
            yield _entries("rota.app", ["SyncApp"])
            yield "## Finding and changing jobs: app.jobs"
            yield _entries("rota.tasks.io.jobs", ["Jobs"])
            yield _entries("rota.queue.admin.conditions", ["JobConditions"])
            yield "## The object store: app.objects"
            yield _entries("rota.objects.io.client", ["Objects"])
            yield "## Stored schedules: app.schedules"
            yield _entries("rota.tasks.io.schedules", ["Schedules"])
            yield "## Webhooks: app.webhooks"
            yield _entries("rota.webhooks.io.client", ["Webhooks"])
            records = ["Target", "NewTarget", "Emitted", "Delivery", "DeliveryState", "DeliveryTry", "Page"]
            yield _entries("rota.webhooks.records", records)
    for heading, (module, names) in INDIRECT_SECTIONS.items():
        yield f"## {heading}"
        yield "A task receives these objects from its context. Their import paths are not public."
        yield _entries(module, names.split())
    yield "## The console"
    yield "Import these names from `rota.console`."
    yield _entries("rota.console", ["Console", "User", "Role"])
    yield "## Integrations"
    yield _entries("rota.contrib", ["alembic.upgrade", "asgi.admin_jobs", "django.make_app", "django.console"])


def errors_page() -> Iterator[str]:
    yield "# Errors"
    yield "Import these exceptions from `rota`. All of them derive from `RotaError`."
    yield "```text\n" + "\n".join(_error_tree(rota.RotaError)) + "\n```"
    yield "## Exceptions"
    yield _entries("rota", map(str.strip, _error_tree(rota.RotaError)))


def testing_page() -> Iterator[str]:
    yield "# Testing API"
    yield "Import these names from `rota.testing`. [Testing](../guide/testing.md) shows how to use them."
    yield "## Functions and classes"
    yield _entries("rota.testing", sorted(rota.testing.__all__, key=lambda name: name.lower() != "in_memory"))
    yield "## pytest fixtures"
    yield _entries("rota.testing", ["fixtures"])


def commands_page() -> Iterator[str]:
    yield "# Commands"
    yield (
        "This page has the same text as `--help`. See also [the command line](../guide/command-line.md) and "
        "[exit statuses](../operations/deploying.md#exit-statuses)."
    )
    commands = list(_commands("rota", rota_command))
    options = [row for _, command in commands for row in _parameters(command)]
    shared = sorted({row for row in options if options.count(row) > len(commands) / 3})
    yield "Most commands accept these options:"
    yield table(("Option", "Description"), shared)
    for name, command in commands:
        yield f"## {name}"
        yield _help_as_markdown(command.help or command.short_help)
        if own := [row for row in _parameters(command) if row not in shared]:
            yield table(("Argument or option", "Description"), own)
        if also := [row[0] for row in _parameters(command) if row in shared]:
            yield f"Common options: {', '.join(also)}."
    yield OTHER_SPELLINGS


def settings_page() -> Iterator[str]:
    yield SETTINGS_INTRODUCTION
    defaults = rota.Settings()
    groups: dict[str, list[tuple[str, ...]]] = {}
    for setting in dataclasses.fields(rota.Settings):
        if not setting.metadata:
            continue
        if setting.name in LIMIT_TABLES:
            variable = f"`{LIMIT_TABLES[setting.name]}<TASK>`"
        elif setting.name in DATABASE_TABLES:
            variable = f"`ROTA_{DATABASE_TABLES[setting.name].upper()}_<NAME>`"
        else:
            variable = "file only" if "entry_check" in setting.metadata else f"`ROTA_{setting.name.upper()}`"
        allowed = setting.metadata["allowed"]
        description = setting.metadata["help"] + ("" if allowed == "text" else f" Allowed: {allowed}.")
        row = (f"`{setting.name}`<br>{variable}", _default(getattr(defaults, setting.name)), description)
        groups.setdefault(setting.metadata["group"], []).append(row)
    for heading, rows in groups.items():
        yield f"## {heading}"
        yield table(("Setting", "Default", "Description"), rows)


def metrics_page() -> Iterator[str]:
    yield "# Metrics"
    yield "Rota serves Prometheus metrics. [Monitoring](../operations/monitoring.md) explains the setup and the alerts."
    yield "## Workers"
    yield "The prefix `rota` is the setting `metrics_prefix`. The `exec` metrics appear once exec servers are in use."
    yield _metrics_table(worker_metrics.METRICS, prefix="rota_")
    yield "## Exec servers"
    yield "`GET /metrics` requires the server's token, if it has one. The series of each declared service start at 0."
    yield _metrics_table(exec_server_metrics.METRICS)
    yield "## Gateways"
    yield "The `reelbolt_` names are defined by the runner protocol, like its subprotocol `reelbolt.runner.v1`."
    yield _metrics_table(gateway_metrics.METRICS)


OTHER_SPELLINGS: Final = """\
## Other spellings

Commands also accept the names that SQL and JSON output use, although `--help` does not list them.

| Spelling | Means |
|---|---|
| `--state leased` | `--state running` |
| `"kind"` in a line for `rota jobs add` | `"task"` |"""

SETTINGS_INTRODUCTION: Final = """\
# Settings

Rota reads `rota.toml` in the working folder (or the file named by `ROTA_CONFIG`), then environment variables, then
options and arguments. The later source wins. In a Django project, [the setting `ROTA`](../guide/django.md#settings) and
the `rota.toml` beside `manage.py` come before these. A service logs the source of each setting when it starts.

An unknown or invalid setting stops the program with status 2. A worker also refuses to start if it would miss a setting
in `[tool.rota]` of `pyproject.toml`, or in a `.env` file that is not loaded. To ignore such a variable, set it to empty
text in the environment.

```toml
# rota.toml
dsn = "postgresql://jobs@db.internal/shop"
keep_days = 30

[limits]
thumbnail = 8
"build index" = 0
```

- Settings that end in `_s` or `_days` take a number in that unit, or a duration: `500ms`, `30s`, `1h30m`, `7d`, `2w`.
- Settings that end in `_mib` take MiB or a size. `Ki`, `Mi`, `Gi` and `Ti` are powers of 1,024, and `k`, `M`, `G` and
  `T` are powers of 1,000. A `B` may follow.
- Units and choices ignore case, and whitespace around a value is removed.
- An empty variable counts as unset. An empty `ROTA_EXEC_TOKEN` or `ROTA_METRICS_TOKEN` is refused, because an unset one
  turns authentication off.
- In a variable's name, write a task's name in upper case, with `_` for anything but letters and digits:
  `ROTA_LIMIT_BUILD_INDEX`. A limit for a task that the program does not declare is an error.
- Configuration, key and certificate files may be UTF-8 or UTF-16, with or without a byte order mark. A TOML file may
  have up to 16 MiB and 32 levels of nesting."""


def _is_error(name: str) -> bool:
    value = getattr(rota, name)
    return isinstance(value, type) and issubclass(value, rota.RotaError)


def _error_tree(error: type, depth: int = 0) -> Iterator[str]:
    """Yields the names of `error` and its public subclasses, indented by inheritance."""
    is_public = getattr(rota, error.__name__, None) is error
    if is_public:
        yield "    " * depth + error.__name__
    for subclass in sorted(error.__subclasses__(), key=lambda subclass: subclass.__name__):
        yield from _error_tree(subclass, depth + is_public)


def _entries(module: str, names: Iterable[str]) -> str:
    return "\n\n".join(text for name in dict.fromkeys(names) for text in api.entry(f"{module}.{name}") if text)


def _commands(name: str, command: Any) -> Iterator[tuple[str, Any]]:
    """Yields every visible command that can be run, with its full name."""
    below = subcommands(command)
    if name != "rota" and (not below or command.invoke_without_command):
        yield name, command
    for word, subcommand in below.items():
        if not subcommand.hidden:
            yield from _commands(f"{name} {word}", subcommand)


def _parameters(command: Any) -> list[tuple[str, str]]:
    rows = []
    for parameter in command.params:
        if getattr(parameter, "hidden", False):
            continue
        if parameter.param_type_name == "argument":
            usage = parameter.metavar if parameter.required else f"[{parameter.metavar}]"
        else:
            names = ", ".join([*parameter.opts, *parameter.secondary_opts])
            usage = names if parameter.is_flag else f"{names} {parameter.metavar or 'VALUE'}"
        description = escaped(parameter.help or "")
        if type(parameter.default) in (int, float, str) and parameter.default != "":
            description += f" Default: {_default(parameter.default)}."
        rows.append((f"`{usage}`", description))
    return rows


def _help_as_markdown(text: str) -> str:
    """Converts a help text. A paragraph that starts with a backspace character is preformatted."""
    return "\n\n".join(
        f"```text\n{inspect.cleandoc(paragraph[1:])}\n```" if paragraph.startswith("\b") else escaped(paragraph)
        for paragraph in inspect.cleandoc(text).partition("\f")[0].strip().split("\n\n")
    )


def _default(value: object) -> str:
    if isinstance(value, bool):
        return f"`{str(value).lower()}`"
    if isinstance(value, int | float | Decimal):
        return f"{value:g}"
    text = ",".join(value) if isinstance(value, tuple) else value
    return f"`{text}`" if text else "none"


def _metrics_table(metrics: Sequence[Metric[Any]], prefix: str = "") -> str:
    rows = [
        (f"`{prefix}{metric.name}`", metric.type, ", ".join(f"`{label}`" for label in metric.labels), metric.help)
        for metric in metrics
    ]
    return table(("Metric", "Type", "Labels", "Description"), rows)
