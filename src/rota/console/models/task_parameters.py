"""The parameters of a task, as the enqueue form lists them. Default values are left out, since they may be secrets."""

import inspect
from collections.abc import Collection
from typing import Any, Final, NamedTuple

import msgspec

from rota.queue.payloads import annotations
from rota.queue.payloads.codec import SEALED
from rota.queue.payloads.decoders import msgspec_accepts
from rota.reflection.introspection import signature_of

_VARIADIC: Final[dict[int, str]] = {
    inspect.Parameter.VAR_POSITIONAL: "a list",
    inspect.Parameter.VAR_KEYWORD: "any other fields",
}


class TaskParameter(NamedTuple):
    """One field of a payload."""

    name: str
    type: str
    required: bool


def of_signature(signature: inspect.Signature, optional: Collection[str] = ()) -> list[TaskParameter]:
    """Lists the parameters of a function. A decorator may supply the `optional` ones."""
    listed = []
    for name, one in signature.parameters.items():
        variadic = _VARIADIC.get(one.kind)
        required = one.default is one.empty and not variadic and name not in optional
        listed.append(
            TaskParameter("…" if one.kind is one.VAR_KEYWORD else name, variadic or _text(one.annotation), required)
        )
    return listed


def of_class(payload_type: Any) -> list[TaskParameter] | None:
    """Lists the fields of a payload's class by their names in JSON. Returns None if they are not known."""
    if hasattr(payload_type, "model_fields"):
        return of_signature(signature_of(payload_type))
    # Rota decodes unions of classes that msgspec refuses to inspect.
    if len(annotations.members(payload_type)) > 1 or not msgspec_accepts(payload_type):
        return None
    if not (fields := getattr(msgspec.inspect.type_info(payload_type), "fields", ())):
        return None
    types, fields = annotations.of_fields(payload_type), [one for one in fields if one.encode_name != SEALED]
    return [TaskParameter(one.encode_name, _text(types.get(one.name, Any)), one.required) for one in fields]


def _text(annotation: Any) -> str:
    if annotation is inspect.Parameter.empty:
        return "Any"
    return annotation if isinstance(annotation, str) else inspect.formatannotation(annotation).replace("typing.", "")
