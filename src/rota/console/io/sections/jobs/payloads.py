"""Checks a payload that a user has typed or edited, and fills in the values of its hidden fields."""

import re
from typing import Any

from rota.console.io.call import Call
from rota.console.models.task_parameters import TaskParameter, of_class, of_signature
from rota.console.problems import Problem
from rota.errors import PayloadError, SettingsError
from rota.queue.admin.io.inspector import JobInspector
from rota.queue.admin.manual import payload_text
from rota.queue.job import JobRow
from rota.queue.payloads.codec import SEALED
from rota.worker.handlers.task_arguments import Arguments
from rota.worker.io.execution.wrappers import shape_of


def payload_types(call: Call) -> dict[str, Any]:
    """Returns the payload type of each kind for which the console's app has a handler."""
    try:
        return {kind: handler.kind.payload_type for kind, handler in call.app._handlers.items()}
    except SettingsError:
        # A console without the application's code may share the workers' settings, which limit kinds that it lacks.
        return {}


def parameters_of(payload_type: Any) -> list[TaskParameter] | None:
    """Returns the parameters of a task with this payload type, if they are known."""
    if isinstance(payload_type, Arguments):
        if payload_type.upgrading is not None:
            return None
        shape = shape_of(payload_type.function)
        return of_signature(shape.signature, shape.optional)
    return of_class(payload_type)


async def payload_to_store(call: Call, kind: str, data: bytes, *, original: JobRow | None) -> str:
    """Returns the text to store for a payload. Its masks stand for the hidden values of the job `original`."""
    stored = None
    if original is not None and (call.app.settings.console_hidden_fields or SEALED.encode() in data):
        unmasked = JobInspector(call.database, call.user.viewer, payloads=call.user.payloads)
        stored = await unmasked.whole(original, "payload")
    return await checked_payload(call, kind, data, stored=stored)


async def checked_payload(call: Call, kind: str, data: bytes, *, stored: str | None) -> str:
    """Like `payload_to_store`, with the hidden values from the payload `stored`."""
    payload_type = payload_types(call).get(kind, Any)
    mask = await call.masks.of_task(kind)
    try:
        typed = payload_text(data, Any)
        restored = mask.restore(typed, stored or "")
    except PayloadError as error:
        raise Problem(400, str(error), field="payload") from None
    try:
        return payload_text(restored.encode(), payload_type)
    except PayloadError as error:
        message = str(error) if restored == typed else _without_hidden_values(call, error, typed, payload_type)
        raise Problem(400, message, field="payload") from None


def _without_hidden_values(call: Call, error: PayloadError, typed: str, payload_type: Any) -> str:
    """Words an error, which may quote a hidden value unless the payload with its masks has the same one."""
    try:
        payload_text(typed.encode(), payload_type)
    except PayloadError as with_masks:
        if str(with_masks) == str(error):
            return str(error)
    path = ""
    for step in re.split(r"(?=[.\[])", error.path or "$"):
        path += step
        if step[1:] in call.hidden:
            break
    return f"The payload is invalid at {path}. The reason is not shown, because it may quote a hidden value."
