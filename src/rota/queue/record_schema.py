"""The JSON schema of `dict(record)`, which FastAPI puts into its OpenAPI document."""

import inspect
from datetime import datetime
from enum import Enum
from types import NoneType
from typing import Any, Final, NewType, Union, get_args, get_origin
from uuid import UUID

from msgspec import Struct, structs

_SCALARS: Final = frozendict(
    {
        NoneType: {"type": "null"},
        bool: {"type": "boolean"},
        int: {"type": "integer"},
        float: {"type": "number"},
        str: {"type": "string"},
        UUID: {"type": "string", "format": "uuid"},
        datetime: {"type": "string", "format": "date-time"},
    }
)


def record_schema(cls: type[Struct]) -> dict[str, Any]:
    """Returns the schema of a record's public fields, which are all sent. It has no references to other schemas."""
    properties = {field.name: _schema(field.type) for field in structs.fields(cls) if not field.name.startswith("_")}
    summary, _, _ = inspect.cleandoc(cls.__doc__ or "").partition(".")
    return {
        "title": cls.__name__,
        "description": f"{summary}.",
        "type": "object",
        "properties": properties,
        "required": list(properties),
    }


def _schema(annotation: Any) -> dict[str, Any]:
    cls = get_origin(annotation) or annotation
    if isinstance(annotation, NewType):
        return _schema(annotation.__supertype__)
    if cls in _SCALARS:
        return dict(_SCALARS[cls])
    if cls is Union:
        return {"anyOf": [_schema(member) for member in get_args(annotation)]}
    if cls is list:
        return {"type": "array", "items": _schema(get_args(annotation)[0])}
    if cls is dict:
        return {"type": "object", "additionalProperties": _schema(get_args(annotation)[1]) or True}
    if isinstance(cls, type) and issubclass(cls, Enum):
        return {"title": cls.__name__, "type": "string", "enum": [member.value for member in cls]}
    if isinstance(cls, type) and issubclass(cls, Struct):
        return record_schema(cls)
    return {}
