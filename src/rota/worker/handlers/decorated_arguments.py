"""The arguments of a task whose decorators supply, convert or rename some of them."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from inspect import Parameter, Signature
from typing import Any, Final

from rota.errors import PayloadError, SettingsError
from rota.queue.payloads.noted import json_values, note_of
from rota.reflection.introspection import signature_of
from rota.worker.handlers.task_arguments import Argument, Arguments

_AS_JSON: Final = "$json"
"""The payload's field that lists the arguments which must arrive as JSON values, although they fit their annotation."""
_UNTYPED: Final = Argument(Any)
_NAMES: Final = Argument(list[str])


@dataclass(frozen=True)
class CallShape:
    """How a decorated function is called.

    Attributes:
        signature: The parameters that the caller passes.
        optional: Those that a decorator may supply.
        converted: Those that a decorator may convert, so that the caller's value need not fit the annotation.
        aliases: The parameter for each other name that the function or a decorator has for it.
        keywords: The parameters that a decorator looks for among the keyword arguments.
        by_position: Whether a decorator needs positional arguments, which outranks `keywords`.
        raw: Those of `converted` that a decorator visibly works on, which get a JSON value as it was passed. The others
            get it as their annotated type if it fits.
    """

    signature: Signature
    optional: set[str] = field(default_factory=set)
    converted: set[str] = field(default_factory=set)
    aliases: dict[str, str] = field(default_factory=dict)
    keywords: set[str] = field(default_factory=set)
    by_position: bool = False
    raw: set[str] = field(default_factory=set)


class _Converted(Argument):
    """Takes a value of the annotated type, or any other value, which the decorator may convert or validate."""

    def __init__(self, annotation: Any) -> None:
        super().__init__(annotation, trusts=True)
        self.needs_bytes, self.decode = False, self._decode

    def encode(self, value: Any) -> str:
        with suppress(PayloadError):
            return super().encode(value) if _has_class(value) else _UNTYPED.encode(value)
        return _UNTYPED.encode(value)

    def _decode(self, text: str) -> Any:
        with suppress(PayloadError):
            return self._check(text)
        return _UNTYPED.decode(text)

    def changes(self, value: Any) -> bool:
        """Returns whether this is a JSON value that would be decoded as something else."""
        with suppress(PayloadError):
            received = self._decode(_UNTYPED.encode(value))
            return not _has_class(value) and (type(received) is not type(value) or received != value)
        return False


def _has_class(value: Any) -> bool:
    """Returns whether a value has a part that JSON lacks."""
    try:
        return note_of(_UNTYPED.encode(value)).is_new
    except PayloadError:
        return True


class DecoratedArguments(Arguments):
    """The payload type of a decorated task. The outermost decorator receives what the caller has passed.

    The shape is a guess, so a call that does not fit it is still accepted if it fits the function's own signature.
    """

    def __init__(self, function: Callable[..., Any], shape: CallShape, *, kind: str, whole: Sequence[type]) -> None:
        super().__init__(function, shape.signature, kind=kind, whole=whole)
        self._shape = shape
        self._required = [name for name in self._required if name not in shape.optional]
        self._bind = self._signature.bind_partial
        self._undecorated = Arguments(function, signature_of(function), kind=kind, whole=whole)

    def by_name(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Also records the arguments that must not be decoded as their annotated type."""
        try:
            named = super().by_name(args, self._renamed(kwargs))
        except PayloadError:
            with suppress(PayloadError, SettingsError):
                return self._undecorated.by_name(args, kwargs)
            raise
        raw = [name for name in named if (name if name in self._names else self._extra) in self._shape.raw]
        plain = [name for name in raw if isinstance(it := self._find(name), _Converted) and it.changes(named[name])]
        return named | {_AS_JSON: plain} if plain else named

    def encode(self, value: Any) -> str:
        """Returns the JSON text for arguments that fit the shape or the function."""
        try:
            return super().encode(value)
        except PayloadError:
            with suppress(PayloadError, SettingsError):
                return self._undecorated.encode(value)
            raise

    def for_call(self, named: Mapping[str, Any]) -> tuple[list[Any], dict[str, Any]]:
        """Passes an argument by keyword if a decorator looks for it there."""
        if any(self._find(name) is None for name in named):
            return self._undecorated.for_call(named)
        args, kwargs = super().for_call(named)
        names = [p.name for p in self._positional if p.kind is not p.POSITIONAL_ONLY]
        if self._shape.by_position or len(names) < max(len(args), len(self._positional)):
            return [each for each in args if each is not Parameter.empty], kwargs
        first = next((index for index, name in enumerate(names) if name in self._shape.keywords), len(args))
        return args[:first], dict(zip(names[first:], args[first:], strict=False)) | kwargs

    def _decode_fields(self, text: str) -> dict[str, Any]:
        try:
            named = super()._decode_fields(text)
        except PayloadError:
            with suppress(PayloadError, SettingsError):
                return self._undecorated.decoder()(text)
            raise
        for name in named.pop(_AS_JSON, ()):
            if name in named:
                named[name] = json_values(text)[name]
        return self._renamed(named)

    def _renamed(self, named: Mapping[str, Any]) -> dict[str, Any]:
        return {self._own_name(name): value for name, value in named.items()}

    def _own_name(self, name: str) -> str:
        return name if name in self._names else self._shape.aliases.get(name, name)

    def _find(self, name: str) -> Argument | None:
        return _NAMES if name == _AS_JSON else super()._find(self._own_name(name))

    def _check_complete(self, named: Mapping[str, Any]) -> None:
        super()._check_complete(self._renamed(named))

    def _of_parameter(self, parameter: Parameter) -> dict[str, Argument]:
        is_converted = parameter.name in self._shape.converted
        try:
            found = super()._of_parameter(parameter)
        except Exception:
            if not (is_converted or parameter.name in self._shape.optional):
                raise
            # The annotation describes what the decorator provides, such as a database session.
            return {parameter.name: _UNTYPED}
        return {name: _Converted(each.annotation) for name, each in found.items()} if is_converted else found
