"""Converts between the arguments of a task's function and a payload: a JSON object with one field per argument.

Only the arguments that the caller gave are stored, so defaults are those of the code that runs the job. `*args` is
stored as a list under its name, and the entries of `**kwargs` as fields of their own.
"""

import difflib
import inspect
import typing
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from functools import cached_property, lru_cache
from inspect import Parameter
from typing import Annotated, Any, Final
from uuid import UUID

import msgspec
from msgspec.structs import replace

from rota.errors import PayloadError, SettingsError
from rota.queue.job import BatchCounts
from rota.queue.payloads import annotations, merging
from rota.queue.payloads.codec import PAYLOAD_BYTES_MAX, check_size, encode, key_step, short_path
from rota.queue.payloads.dict_order import in_order, note_on_keys
from rota.queue.payloads.note import Note
from rota.queue.payloads.noted import CustomPayload, NotedJson, ReceivedJson, decoder, note_of, noted
from rota.queue.payloads.payload_type import ADDED_FIELDS, FAILURE_FIELDS, FAILURE_MARKS, PayloadType, is_unchanged
from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.records import is_field_info
from rota.queue.payloads.writer import ARGUMENT, check_keys, write
from rota.worker.handlers import markers
from rota.worker.handlers.job_options import EnqueueOptions
lazy from rota.queue.payloads.signatures import Signature, signature_of_parameters
lazy from rota.queue.payloads.unknown_fields import find_unknown

_COUNTS: Final = encode(BatchCounts(UUID(int=0), 0, 0, 0, 0, 0))
VARIADIC: Final = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
split_fields: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_key_of: Final = lru_cache(maxsize=4096)(encode)


class Argument:
    """Encodes, checks and decodes the values of one parameter. `trusts` is the option of a `Plan`."""

    def __init__(self, annotation: Any, *, trusts: bool = False) -> None:
        self.annotation = annotation
        self.plan = plan_of(annotation, trusts)
        self.decode = decoder(self.plan, is_part=True)
        self._check = decoder(self.plan, catches_all=True, is_part=True)
        self.needs_bytes = self.plan.allows(bytes) and not self.plan.allows(str)

    def fits(self, text: str) -> bool:
        """Returns whether JSON text can be decoded for this parameter."""
        try:
            self._check(text)
        except PayloadError:
            return False
        return True

    def encode(self, value: Any) -> str:
        """Returns the JSON text of a value, or raises `PayloadError` if it would not reach the function unchanged."""
        if type(value) in (int, str, bool, float) and type(value) is self.plan.annotation:
            return encode(value)
        return write(value, self.plan, ARGUMENT, what="payload")


class Arguments(PayloadType, CustomPayload):
    """The payload type of a task. Annotations are resolved on first use, so they may name classes defined later.

    Args:
        function: The task's function.
        signature: The parameters that its caller passes.
        kind: The task's name, for messages.
        whole: The classes of payloads that Rota builds itself. A parameter of such a class takes the whole payload.

    Attributes:
        upgrading: Set on the copy for an alias, if its jobs have former arguments: the decoder that converts them.
    """

    upgrading: Callable[[str], Any] | None = None

    def __init__(
        self, function: Callable[..., Any], signature: inspect.Signature, *, kind: str, whole: Sequence[type] = ()
    ) -> None:
        super().__init__(dict[str, Any])
        self.function = function
        self._kind = kind
        self._whole = whole
        self._injected = markers.dependencies_of(function).keys()
        if self._injected:
            signature = markers.without_injected(signature, function)
        self._signature = signature
        self._bind = signature.bind
        parameters = self._signature.parameters.values()
        self._positional = [p for p in parameters if p.kind in POSITIONAL]
        self._required = [p.name for p in parameters if markers.is_required(p) and p.kind not in VARIADIC]
        self._fields = {p.name: p.default for p in parameters if is_field_info(p.default)}
        # A decorator such as `validate_call` applies pydantic's validators itself, and must not get their output.
        self._trusts = _is_validated_by_decorator(function)
        if not hasattr(function, "__wrapped__"):
            for parameter in parameters:
                markers.check_default(parameter, kind=kind)
        self._rest = next((p.name for p in parameters if p.kind is p.VAR_POSITIONAL), None)
        self._extra = next((p.name for p in parameters if p.kind is p.VAR_KEYWORD), None)
        self._names = [p.name for p in parameters if p.kind is not p.VAR_KEYWORD]

    @property
    def parameters(self) -> Mapping[str, Parameter]:
        """The parameters that a payload provides."""
        return self._signature.parameters

    # Enqueueing

    def by_name(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the arguments of a call by name. Raises `PayloadError` if the function cannot be called with them."""
        if not kwargs and len(args) == len(self._positional) == len(self._names) and not self._binary:
            return dict(zip(self._names, args, strict=True))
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
                text = noted(item, item.note) if type(item) is ReceivedJson else argument.encode(item)
            except PayloadError as error:
                raise self._invalid(name, error) from None
            fields.append(f"{_key_of(name)}:{text}")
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

    def encode_again(self, value: Any, received: ReceivedJson) -> str:
        """An argument that is passed on keeps its stored text and its snapshot, and a default stays a default."""
        if not isinstance(value, Mapping):
            return self.encode(value)
        stored = split_fields(str(received))
        named, defaults = dict(value), {}
        for name, item in value.items():
            argument = self._find(name)
            if argument is None or not argument.plan.runs_code:
                continue
            with suppress(PayloadError):
                if name in stored:
                    part = received.part(name, str(stored[name], "utf-8"))
                    if is_unchanged(item, argument.decode(part)):
                        named[name] = part
                elif name in self._names and is_unchanged(item, self._default(name, received)):
                    del named[name]
                    defaults[name] = note_of(received.part(name, "null"))
        text = self.encode(named)
        return noted(text, replace(note_of(text), parts=note_of(text).parts | defaults))

    def _default(self, name: str, payload: str) -> Any:
        field = self._fields.get(name)
        if field is None or field.is_required():
            return self._signature.parameters[name].default
        return markers.default_of(field, self._argument(name).plan, payload, name)

    @cached_property
    def signature(self) -> Signature:
        """What a filter must know about the parameters."""
        return signature_of_parameters(self.function, self._signature.parameters.values())

    def check_text(self, text: str) -> None:
        """Raises `PayloadError` unless JSON text that an operator has entered arrives whole."""
        if self.upgrading is not None:
            self.upgrading(text)
            return
        self._decode_fields(text)
        for name, raw in split_fields(str(text)).items():
            try:
                if (argument := self._find(name)) is not None:
                    check_keys(str(raw, "utf-8"), argument.plan)
            except PayloadError as error:
                raise self._invalid(name, error) from None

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

    def runs_code(self) -> bool:
        """Returns whether decoding may call a validator or a default factory."""
        has_factories = any(map(markers.is_generated, self._fields.values()))
        return has_factories or any(argument.plan.runs_code for argument in self._arguments.values())

    def _decode_fields(self, text: str) -> dict[str, Any]:
        try:
            fields: dict[str, Any] = split_fields(str(text))
        except msgspec.DecodeError:
            raise self._not_an_object() from None
        added: Set[str] = FAILURE_FIELDS if fields.keys() >= FAILURE_MARKS else ADDED_FIELDS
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
        for name, field in self._fields.items():
            if name not in named and not field.is_required() and not self._trusts:
                named[name] = markers.default_of(field, self._argument(name).plan, text, name)
        return named

    def has_extra(self, text: str) -> bool:
        """Returns whether `**kwargs` would take a stored argument that has no parameter of its own."""
        if self._extra is None:
            return False
        try:
            names = split_fields(str(text)).keys()
        except msgspec.DecodeError:
            return False
        added = FAILURE_FIELDS if names >= FAILURE_MARKS else ADDED_FIELDS
        return bool(names - added - (self._arguments.keys() - {self._extra}))

    def _unknown_in(self, stored: Any) -> str | None:
        if not isinstance(stored, dict):
            return None
        for name, value in stored.items():
            path, argument = f"${key_step(name)}", self._find(name)
            if argument is None:
                return path
            if (unknown := find_unknown(value, argument.plan, path)) is not None:
                return unknown
        return None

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
                raise SettingsError(
                    f"The annotation of parameter {name!r} of task {self._kind!r} cannot be used: "
                    f"{str(error).rstrip('.')}. Use a type that can be read from JSON."
                ) from None
        return found

    def _of_parameter(self, parameter: Parameter) -> dict[str, Argument]:
        annotation = annotations.resolve(parameter.annotation, function=self.function)
        markers.check_not_injected(annotation)
        if typing.get_origin(annotation) is typing.Unpack:
            # The fields of `**options: Unpack[Options]` have types of their own.
            (annotation,) = typing.get_args(annotation)
            fields = plan_of(annotation).fields if parameter.kind is parameter.VAR_KEYWORD else {}
            types = {name: field.source for name, field in fields.items()} or {parameter.name: annotation}
            return {name: Argument(each, trusts=self._trusts) for name, each in types.items()}
        field = self._fields.get(parameter.name)
        if field is not None and (field.metadata or field.discriminator):
            annotation = Annotated[annotation, field]
        if parameter.kind is parameter.VAR_POSITIONAL:
            annotation = list.__class_getitem__(annotation)
        elif (parameter.default if field is None else field.default) is None and annotation is not Any:
            annotation = typing.Optional[annotation]  # noqa: UP045 - not every annotation supports `|`
        return {parameter.name: Argument(annotation, trusts=self._trusts)}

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
        return self._arguments.get(name) or (None if name in self._injected else self._arguments.get(self._extra or ""))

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
        if name in self._injected:
            advice = " It is injected by rota.Depends."
        elif name in EnqueueOptions.__annotations__:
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


def _is_validated_by_decorator(function: Any) -> bool:
    """Returns whether a function is wrapped by pydantic's `validate_call`, or by a library that does the same."""
    while hasattr(function, "__wrapped__"):
        if hasattr(function, "raw_function") or hasattr(function, "_fastdepends_call_"):
            return True
        function = function.__wrapped__
    return False
