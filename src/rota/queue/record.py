"""The base of the structs that Rota returns to a program, so that a web route can return them in turn."""

import sys
from typing import Any

import msgspec
from msgspec import Struct

from rota.queue.payloads.codec import encode
from rota.queue.payloads.losses import Unrestored
lazy from rota.queue.record_schema import record_schema


class Record(Struct, frozen=True):
    """`dict(record)` gives its fields as JSON values. FastAPI falls back to that for a type that it does not know."""

    __iter__ = None

    def keys(self) -> tuple[str, ...]:
        """Returns the names of the fields."""
        return self.__struct_fields__

    def __getitem__(self, name: str) -> Any:
        if name not in self.__struct_fields__:
            raise KeyError(name)
        value = getattr(self, name)
        if isinstance(value, Unrestored):
            return value._json
        return msgspec.json.decode(encode({name: value}, bytes_max=sys.maxsize))[name]

    @classmethod
    def __get_pydantic_core_schema__(cls, _source: Any, _handler: Any) -> dict[str, Any]:
        """Lets a route name the class as its return type."""
        as_json = {"type": "function-plain", "function": dict}
        return {"type": "any", "serialization": as_json, "ref": f"rota.{cls.__name__}:{id(cls)}"}

    @classmethod
    def __get_pydantic_json_schema__(cls, _core_schema: Any, _handler: Any) -> dict[str, Any]:
        """Describes the route's response in the OpenAPI document."""
        return record_schema(cls)
