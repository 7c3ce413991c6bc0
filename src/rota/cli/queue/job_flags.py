"""The flags for job options that `rota jobs add` and `rota schedules set` share, and their conversion to fields."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from typing import Annotated, Any, get_args

import click
import msgspec

from rota.cli.options import duration_option
from rota.cli.parameters import Option
from rota.cli.queue.job_builder import JobFields
from rota.errors import SettingsError
from rota.queue.arguments.option_fields import FIELDS, DedupeScope
lazy from rota.cli.queue.limit import parse_rate

SCOPES = ", ".join(get_args(DedupeScope))
Priority = Annotated[int | None, Option("--priority", help="Higher priorities run first.", metavar="N")]
MaxTries = Annotated[
    int | None, Option("--max-tries", min=1, max=1000, help="Tries before the job fails.", metavar="N")
]
Timeout = Annotated[float | None, duration_option("--timeout", help="The time limit of each try.")]
Queue = Annotated[str | None, Option("--queue", help="The job's queue.", metavar="NAME")]
Expires = Annotated[
    float | None, duration_option("--expires", help="Expire the job unless it starts within this time.")
]
OrderKey = Annotated[
    str | None, Option("--order-key", help="Run it after the earlier jobs with this key.", metavar="KEY")
]
LimitKey = Annotated[
    str | None, Option("--limit-key", help="The key for --key-concurrency and --key-rate.", metavar="KEY")
]
KeyConcurrency = Annotated[
    int | None, Option("--key-concurrency", help="The most running jobs of the limit key.", metavar="N")
]
KeyRate = Annotated[
    str | None, Option("--key-rate", help="The most starts of the limit key: 5/s, 100/15m.", metavar="N/TIME")
]
Metadata = Annotated[str | None, Option("--metadata", help="The job's metadata, as an object.", metavar="JSON")]


def time_option(name: str, *, help: str) -> Any:
    """Declares an option that takes a time with its UTC offset."""

    def parse(text: str) -> datetime:
        with suppress(ValueError):
            time = datetime.fromisoformat(text.strip().upper().replace(" UTC", "Z"))
            if time.tzinfo:
                return time
        raise click.BadParameter(f"{text!r}: use a time with its offset, such as 2030-01-31T14:00Z or …T15:00+01:00.")

    return Option(name, type=parse, help=help, metavar="WHEN")


def fields_of(kind: str, arguments: Mapping[str, Any]) -> JobFields:
    """Collects the arguments of a command that are named after a field. Raises `SettingsError` if one is invalid."""
    fields = {name: arguments.get(name) for name in FIELDS}
    if fields["dedupe_scope"] not in (None, *get_args(DedupeScope)):
        raise SettingsError(f"Invalid --dedupe-scope {fields['dedupe_scope']!r}: use one of {SCOPES}.")
    if arguments["key_rate"] is not None:
        rate = parse_rate(arguments["key_rate"], flag="--key-rate")
        fields.update(key_rate_count=rate.count, key_rate_s=rate.per_s)
    if arguments["metadata"] is not None:
        try:
            fields["metadata"] = msgspec.json.decode(arguments["metadata"], type=dict)
        except ValueError, RecursionError:
            raise SettingsError("Invalid --metadata: use a JSON object, such as '{\"request\": 7}'.") from None
    return JobFields(kind, **fields)
