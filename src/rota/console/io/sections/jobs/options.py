"""The options of a job or a schedule that a user enters: their inputs, who may set them, and their errors."""

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any, Final, Literal, NamedTuple, get_args, get_origin

from msgspec import structs

from rota.console.io.call import Call
from rota.console.problems import Problem
from rota.errors import EnqueueError, PayloadError
from rota.io import tracing
from rota.model.stored_options import LEFT_OUT
from rota.queue.arguments.option_fields import FIELDS, Field, as_options
from rota.queue.job import NewJob
from rota.queue.new_job import ANY_PAYLOAD, build_job, with_merge_rules, with_payload
from rota.queue.payloads.codec import readable
from rota.queue.payloads.noted import noted, notes_of
from rota.queue.payloads.plans import ANY
from rota.queue.payloads.survey import Survey

_CAN_HOLD_BACK: Final = ("delay_s", "run_after", "after", "queue")
_INPUT_TYPES: Final = {int: "number", datetime: "datetime-local"}


class Input(NamedTuple):
    """A field in a form. With `choices` it is a menu, whose first entry is the default."""

    name: str
    field: Field
    type: str
    choices: tuple[str, ...]


def inputs_for(call: Call, names: Iterable[str]) -> dict[str, list[Input]]:
    """Returns the inputs for those of these fields that the user may set, by option."""
    inputs: dict[str, list[Input]] = {}
    for name in names:
        if may_set(call, name) and not (name == "tenant" and call.user.tenant):
            field = FIELDS[name]
            choices = get_args(field.type) if get_origin(field.type) is Literal else ()
            inputs.setdefault(field.option, []).append(
                Input(name, field, _INPUT_TYPES.get(field.type, "text"), choices)
            )
    return inputs


def may_set(call: Call, name: str) -> bool:
    """Returns whether the user may choose the value of a field."""
    return call.user.tenant is None or FIELDS[name].option not in LEFT_OUT["tenant"]


def check_rights(call: Call, fields: Mapping[str, Any], *, stored: Mapping[str, Any]) -> None:
    """Raises `Problem` if the user may not make these changes to the fields of a job or a schedule."""
    for name, value in fields.items():
        if call.user.tenant is None or value == stored.get(name):
            continue
        if reason := LEFT_OUT["tenant"].get(FIELDS[name].option):
            raise Problem(403, f"A tenant's user cannot set {name}, because {reason}.", field=name)
        if value and name in _CAN_HOLD_BACK and "order_key" in stored:
            message = f"A tenant's user cannot set {name} with an order key: other tenants' jobs may have to wait."
            raise Problem(403, message, field=name)


def job_with(call: Call, kind: str, payload: str, fields: Mapping[str, Any]) -> NewJob:
    """Builds the job for a payload that has been checked. Raises a `Problem` that names the invalid option."""
    rules = call.app._registry.rules_of(kind)
    untyped = structs.replace(rules, payload_type=lambda: None)

    def build(without: str | None = None) -> NewJob | str:
        try:
            options = as_options({name: value for name, value in fields.items() if FIELDS[name].option != without})
            return build_job(untyped, ANY_PAYLOAD, tracing.current(), **options)
        except (EnqueueError, PayloadError) as error:
            return str(error)

    if isinstance(built := build(), str):
        # The option at fault is the first without which this error goes away.
        raise Problem(400, built, field=next((name for name in fields if build(FIELDS[name].option) != built), None))
    value = readable(str(payload))
    job = with_payload(built, noted(payload, notes_of(payload) or Survey(in_jsonb=True).note(value, ANY)))
    try:
        return with_merge_rules(job, rules.payload_type(), value)
    except PayloadError as error:
        raise Problem(400, str(error), field="payload") from None
