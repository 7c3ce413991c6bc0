"""Converts between the arguments of a task's function and a payload: a JSON object with one field per argument.

Only the arguments that the caller gave are stored, so defaults are those of the code that runs the job. `*args` is
stored as a list under its name, and the entries of `**kwargs` as fields of their own.
"""

import difflib
import inspect
import typing
from collections.abc import Callable, Mapping, Sequence, Set
from functools import cached_property
from inspect import Parameter
from pathlib import PurePath
from typing import Any, Final
from uuid import UUID

import msgspec

from rota.errors import PayloadError, SettingsError
from rota.queue.failures import JobFailure
from rota.queue.job import BatchCounts
from rota.queue.payloads import annotations, merging
from rota.queue.payloads.codec import (
    PAYLOAD_BYTES_MAX,
    CustomPayload,
    check_size,
    decoder,
    encode,
    key_step,
    short_path,
)
from rota.queue.payloads.dict_order import in_order, note_on_keys
from rota.queue.payloads.differences import find_non_json
from rota.queue.payloads.note import Note
from rota.queue.payloads.noted import NotedJson, noted
from rota.queue.payloads.round_trip import PayloadType
from rota.worker.handlers.job_options import EnqueueOptions

_ADDED_FIELDS: Final = frozenset({"batch", "due_at"})
"""The fields that Rota adds to the payload of a batch's follow-up, and of a pass. A task need not take them."""
_FAILURE_FIELDS: Final = frozenset(JobFailure.__struct_fields__)
_COUNTS: Final = encode(BatchCounts(UUID(int=0), 0, 0, 0, 0, 0))
VARIADIC: Final = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
split_fields: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


class Argument:
    """Encodes, checks and decodes the values of one parameter."""

    def __init__(self, annotation: Any) -> None:
        self.annotation = annotation
        self.decode = decoder(annotation)
        self._check = decoder(annotation, catches_all=True)
        self._type = PayloadType(annotation)
        self._is_untyped = annotations.is_untyped([annotation])
        self._type.takes_base64 = not self._is_untyped
        self._takes_str = annotations.allows([annotation], "") and not self._is_untyped
        self.needs_bytes = annotations.allows([annotation], b"") and not annotations.allows([annotation], "")

    def warn_as(self, kind: str, name: str) -> None:
        """Makes `encode` warn of values that lose their type. A parameter without a type refuses them instead."""
        if not self._is_untyped:
            self._type.kind, self._type.root = kind, name

    def fits(self, text: str) -> bool:
        """Returns whether JSON text can be decoded for this parameter."""
        try:
            self._check(text)
        except PayloadError:
            return False
        return True

    def encode(self, value: Any) -> str:
        """Returns the JSON text of a value, or raises `PayloadError` if it would not reach the function unchanged."""
        if type(value) in (int, str, bool, float) and (self._is_untyped or type(value) is self.annotation):
            return encode(value)
        if self._takes_str and isinstance(value, PurePath | UUID):
            # A function that takes `str | Path` can work with either.
            value = str(value)
        text = "null" if value is None else self._type.encode(value)
        # `PayloadType` does not compare plain JSON values with the type. A list of records is slow to decode again.
        if type(text) is not NotedJson or not (text.note.each and text.note.each.type):
            self._check(text)
        if self._is_untyped and (path := find_non_json(value)) is not None:
            raise PayloadError(
                f"{short_path(path)} is not a JSON value, and would arrive as another type: annotate the parameter.",
                path=path,
            )
        return text


class Arguments(PayloadType, CustomPayload):
    """The payload type of a task. Annotations are resolved on first use, so they may name classes defined later.

    Args:
        function: The task's function.
        signature: The parameters that its caller passes.
        kind: The task's name, for messages.
        whole: The classes of payloads that Rota builds itself. A parameter of such a class takes the whole payload.
    """

    def __init__(
        self, function: Callable[..., Any], signature: inspect.Signature, *, kind: str, whole: Sequence[type] = ()
    ) -> None:
        super().__init__(dict[str, Any])
        self.function = function
        self._kind = kind
        self._whole = whole
        self._signature = signature
        self._bind = signature.bind
        parameters = self._signature.parameters.values()
        self._positional = [p for p in parameters if p.kind in POSITIONAL]
        self._required = [p.name for p in parameters if p.default is p.empty and p.kind not in VARIADIC]
        self._rest = next((p.name for p in parameters if p.kind is p.VAR_POSITIONAL), None)
        self._extra = next((p.name for p in parameters if p.kind is p.VAR_KEYWORD), None)
        self._names = [p.name for p in parameters if p.kind is not p.VAR_KEYWORD]

    # Enqueueing

    def by_name(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the arguments of a call by name. Raises `PayloadError` if the function cannot be called with them."""
        if not self._extra and (unknown := [name for name in kwargs if name not in self._names]):
            raise self._unknown(unknown[0])
        try:
            named = dict(self._bind(*args, **kwargs).arguments)
        except TypeError as error:
            raise PayloadError(f"Invalid arguments for task {self._shown}: {error}.") from None
        for name, value in named.pop(self._extra or "", {}).items():
            if name in self._names:
                raise self._invalid(name, PayloadError("$ is also the name of a positional parameter: rename one."))
            named[name] = value
        for name in self._binary:
            # The string would be taken for Base64, in which bytes are stored.
            if isinstance(named.get(name), str):
                raise self._invalid(name, PayloadError("$: Expected `bytes`, got `str`."))
        return named

    def encode(self, value: Any) -> str:
        """Returns the JSON text for arguments that are given by name.

        Raises:
            PayloadError: An argument is missing, unknown or invalid.
            SettingsError: An annotation cannot be used.
        """
        if type(value) in self._whole and not self.missing_from(type(value)):
            return encode(value)
        named = {} if value is None else value
        if not isinstance(named, Mapping) or not all(isinstance(name, str) for name in named):
            raise self._not_an_object()
        fields, notes = [], {}
        for name, item in named.items():
            argument = self._argument(name)
            try:
                fields.append(f"{encode(name)}:{(text := argument.encode(item))}")
            except PayloadError as error:
                raise self._invalid(name, error) from None
            if type(text) is NotedJson:
                notes[name] = text.note
        self._check_complete(named)
        text = f"{{{','.join(fields)}}}"
        # No float grows a hundredfold when it is stored.
        if len(fields) > 1 and len(text) > PAYLOAD_BYTES_MAX // 100:
            # The fields have their large numbers written out already.
            compact = msgspec.json.encode(msgspec.json.decode(text)).decode() if len(text) > PAYLOAD_BYTES_MAX else text
            check_size(compact, what=f"payload of task {self._kind!r}")
        order = note_on_keys(tuple(name for name in named if name not in self._names)).order if self._extra else ()
        return noted(text, Note(order, notes)) if notes or order else text

    def merge_rules(self, value: Any) -> merging.Rules:
        """Returns the rules by which a merge key combines these arguments with earlier ones."""
        named = value if isinstance(value, Mapping) else {}
        types = {name: one.annotation for name in (*self._names, *named) if (one := self._find(name))}
        has_one = len(self._names) == 1 and not self._extra
        return merging.rules_for_arguments(types, named, only=self._names[0] if has_one else None)

    def for_batch(self, text: str) -> str:
        """Checks that the counts, which a batch adds to its follow-up's payload, do not clash with an argument."""
        takes = self._find("batch")
        if "batch" in split_fields(text) or (takes is not None and not takes.fits(_COUNTS)):
            raise PayloadError(
                f"Task {self._kind!r} cannot follow a batch, which passes its counts in the argument `batch`: "
                "give it no value, and declare it as `batch: rota.BatchCounts | None = None`.",
                path="$.batch",
            )
        return text

    # Running

    def decoder(self) -> Callable[[str], dict[str, Any]]:
        """Returns the function that decodes a payload. Raises `SettingsError` if an annotation cannot be used."""
        _ = self._arguments
        return self._decode_fields

    def annotations(self) -> list[Any]:
        """Returns the types of the parameters."""
        return [argument.annotation for argument in self._arguments.values()]

    def _decode_fields(self, text: str) -> dict[str, Any]:
        try:
            fields: dict[str, Any] = split_fields(str(text))
        except msgspec.DecodeError:
            raise self._not_an_object() from None
        added: Set[str] = _FAILURE_FIELDS if fields.keys() >= {"job_id", "fingerprint", "failed_at"} else _ADDED_FIELDS
        for name, cls in self._takes_whole.items():
            if name not in fields and (whole := set(annotations.of_fields(cls))) >= fields.keys():
                fields, added = {**fields, name: text.encode()}, whole
        named = {}
        if isinstance(text, NotedJson):
            fields = in_order(fields, Note(text.note.order))
        for name, raw in fields.items():
            if name in added and self._find(name) is None:
                continue
            argument = self._argument(name)
            try:
                part = str(raw, "utf-8")
                named[name] = argument.decode(text.part(name, part) if isinstance(text, NotedJson) else part)
            except PayloadError as error:
                raise self._invalid(name, error) from None
        self._check_complete(named)
        return named

    def for_call(self, named: Mapping[str, Any]) -> tuple[list[Any], dict[str, Any]]:
        """Returns the positional and the keyword arguments that pass a decoded payload to the function."""
        args, kwargs = [], dict(named)
        rest = kwargs.pop(self._rest, ()) if self._rest else ()
        for parameter in self._positional:
            if parameter.name in kwargs:
                args.append(kwargs.pop(parameter.name))
            elif rest or parameter.kind is Parameter.POSITIONAL_ONLY:
                args.append(parameter.default)
            else:
                break
        return [*args, *rest], kwargs

    def missing_from(self, payload_class: type) -> list[str]:
        """Returns the required parameters that one of Rota's own payloads would leave without a value."""
        # The text of the annotation is compared, because this may run before the annotation can be resolved.
        return [
            name
            for name in self._required
            if name not in annotations.of_fields(payload_class)
            and payload_class.__name__ not in str(self._signature.parameters[name].annotation)
        ]

    # Annotations

    @cached_property
    def _arguments(self) -> dict[str, Argument]:
        found: dict[str, Argument] = {}
        for name, parameter in self._signature.parameters.items():
            try:
                found |= self._of_parameter(parameter)
            except Exception as error:
                advice = (
                    "Define or import the type at the top level of the module, and not only for type checkers."
                    if isinstance(error, NameError)
                    else "Use a type that can be read from JSON."
                )
                raise SettingsError(
                    f"The annotation of parameter {name!r} of task {self._kind!r} cannot be used: "
                    f"{str(error).rstrip('.')}. {advice}"
                ) from None
        for name, argument in found.items():
            argument.warn_as(self._kind, f"{name}.*" if name == self._extra else name)
        return found

    def _of_parameter(self, parameter: Parameter) -> dict[str, Argument]:
        annotation = annotations.resolve(parameter.annotation, function=self.function)
        if typing.get_origin(annotation) is typing.Unpack:
            # The fields of `**options: Unpack[Options]` have types of their own.
            (annotation,) = typing.get_args(annotation)
            fields = annotations.of_fields(annotation) if parameter.kind is parameter.VAR_KEYWORD else {}
            return {name: Argument(each) for name, each in fields.items()} or {parameter.name: Argument(annotation)}
        if parameter.kind is parameter.VAR_POSITIONAL:
            return {parameter.name: _Rest(annotation)}
        if parameter.default is None and annotation is not Any:
            annotation = typing.Optional[annotation]  # noqa: UP045 - not every annotation supports `|`
        return {parameter.name: Argument(annotation)}

    @cached_property
    def _binary(self) -> list[str]:
        return [name for name, argument in self._arguments.items() if argument.needs_bytes]

    @cached_property
    def _takes_whole(self) -> dict[str, type]:
        return {
            name: cls
            for name, argument in self._arguments.items()
            for cls in annotations.alternatives(argument.annotation)
            if cls in self._whole
        }

    def _find(self, name: str) -> Argument | None:
        return self._arguments.get(name) or self._arguments.get(self._extra or "")

    def _argument(self, name: str) -> Argument:
        argument = self._find(name)
        if argument is None:
            raise self._unknown(name)
        return argument

    # Errors

    @property
    def _shown(self) -> str:
        """The task with the names of its parameters. Their defaults are left out, because one may be a secret."""
        bare = [p.replace(annotation=p.empty, default=p.empty) for p in self._signature.parameters.values()]
        return f"{self._kind}{inspect.Signature(bare)}"

    def _check_complete(self, named: Mapping[str, Any]) -> None:
        for name in self._required:
            if name not in named:
                raise PayloadError(
                    f"Invalid arguments for task {self._shown}: missing a required argument: {name!r}.",
                    path=f"$.{name}",
                )

    def _unknown(self, name: str) -> PayloadError:
        close = difflib.get_close_matches(name, self._names, n=1)
        advice = f" Did you mean {close[0]}?" if close else ""
        if name in EnqueueOptions.__annotations__:
            advice = f" To set the job's option, write .using({name}=…).enqueue(…)."
        return PayloadError(f"Task {self._shown} has no parameter {name[:80]!r}.{advice}", path=f"${key_step(name)}")

    def _not_an_object(self) -> PayloadError:
        return PayloadError(f"The payload of task {self._shown} must be an object (a dict) with the arguments by name.")

    def _invalid(self, name: str, error: PayloadError) -> PayloadError:
        """Rewrites an error about one value, so that it names the task and its path starts at the argument."""
        path = f"${key_step(name)}{error.path[1:]}"
        _, found, reason = str(error).partition(short_path(error.path))
        detail = short_path(path[2:]) + (reason if found else f": {error}")
        detail = detail.replace(" does not fit the task's type:", ":", 1)
        return PayloadError(f"Invalid argument for task {self._kind!r}: {detail}", path=path)


class _Rest(Argument):
    """The values of `*args`."""

    def __init__(self, item: Any) -> None:
        super().__init__(list[item])
        self._is_untyped = annotations.is_untyped([item])
