"""The options of a job or a schedule that a user enters: their inputs, who may set them, and their errors."""

from collections.abc import Container, Iterable, Mapping
from datetime import datetime
from typing import Any, Final, Literal, NamedTuple, get_args, get_origin

from rota.console.io.call import Call
from rota.console.problems import Problem
from rota.errors import EnqueueError, PayloadError
from rota.io import tracing
from rota.model.stored_options import LEFT_OUT
from rota.queue.arguments.option_fields import FIELDS, Field, as_options
from rota.queue.job import NewJob
from rota.queue.new_job import KindRules, with_key_notes, with_payload, with_tenant, without_payload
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


def job_with(call: Call, kind: str, payload: str, fields: Mapping[str, Any], *, removed: Container[str] = ()) -> NewJob:
    """Builds the job for a payload that has been checked. Raises a `Problem` that names the invalid option.

    The job has the options that its task declares, except those in `removed`.
    """
    rules = call.app._registry.rules_of(kind)
    value = readable(str(payload))
    text = noted(payload, notes_of(payload) or Survey(in_jsonb=True).note(value, ANY))
    declared = {name: one for name, one in _declared_options(call, rules, text).items() if name not in removed}

    def build(without: str | None = None) -> NewJob | str:
        try:
            options = as_options({name: value for name, value in fields.items() if FIELDS[name].option != without})
            return without_payload(rules, declared, options, tracing.current())
        except (EnqueueError, PayloadError) as error:
            return str(error)

    if isinstance(built := build(), str):
        # The option at fault is the first without which this error goes away.
        raise Problem(400, built, field=next((name for name in fields if build(FIELDS[name].option) != built), None))
    job = with_tenant(with_payload(built, text), None)
    try:
        return with_key_notes(job, rules.payload_type(), value)
    except PayloadError as error:
        raise Problem(400, str(error), field="payload") from None


def _declared_options(call: Call, rules: KindRules, payload: str) -> dict[str, Any]:
    """Returns the options that the task declares for a payload. They need no rights, but cannot cross tenants."""
    try:
        declared = {} if rules.declared is None else rules.declared.for_payload(payload)
    except (EnqueueError, PayloadError) as error:
        # The text of the program's own exception may have values that this user must not see.
        cause = error.__cause__
        message = f"The options function of the task raised {type(cause).__name__}." if cause else str(error)
        raise Problem(400, message, field="payload") from None
    if call.user.tenant is not None and declared.get("tenant", call.user.tenant) != call.user.tenant:
        raise Problem(403, f"With this payload, the job is not for the tenant {call.user.tenant}.", field="payload")
    return declared


def check_home(call: Call, tenant: str | None, *, advice: str) -> None:
    """Raises `Problem` if the tenant lives in another database."""
    if (home := call.databases.home_of(tenant)) not in (None, call.state.name):
        raise Problem(400, f"The tenant {tenant} lives in the database {home}. {advice}", field="tenant")
