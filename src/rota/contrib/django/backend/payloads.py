"""The payload type of a Django task, which refuses the arguments that its function has no parameter for."""

from collections.abc import Callable, Sequence
from functools import cache
from inspect import Parameter, Signature
from typing import Any

import msgspec

from rota.contrib.django.backend.kinds import Arguments
from rota.errors import PayloadError
from rota.queue.payloads.codec import key_step
from rota.queue.payloads.noted import CustomPayload, Decode, decoder
from rota.queue.payloads.payload_type import PayloadType
from rota.reflection.introspection import signature_of
from rota.worker.handlers import markers
from rota.worker.handlers.task_arguments import POSITIONAL, VARIADIC


@cache
def injected_names(function: Callable[..., Any]) -> frozenset[str]:
    """Returns the parameters of a task's function that have `rota.Depends`."""
    return frozenset(markers.dependencies_of(function))


def callers_signature(function: Callable[..., Any]) -> Signature:
    """Returns the signature of a task's function without its injected parameters."""
    # A decorator may supply arguments, so the function that it wraps does not count.
    signature = signature_of(function, follow_wrapped=False)
    return markers.without_injected(signature, function) if injected_names(function) else signature


class TaskPayload(PayloadType, CustomPayload):
    """Decodes `Arguments` for a task with this name, whose caller fills these parameters."""

    def __init__(self, name: str, parameters: Sequence[Parameter]) -> None:
        super().__init__(Arguments)
        self._name = name
        self._decode_arguments = decoder(self.plan)
        kinds = [parameter.kind for parameter in parameters]
        self._positions = None if Parameter.VAR_POSITIONAL in kinds else sum(kind in POSITIONAL for kind in kinds)
        self._names = None if Parameter.VAR_KEYWORD in kinds else {p.name for p in parameters if p.kind not in VARIADIC}

    def decoder(self) -> Decode:
        """Returns the function that decodes a payload."""
        return self._checked

    def runs_code(self) -> bool:
        """Returns False, because the arguments are JSON values."""
        return False

    def _checked(self, text: str) -> Arguments:
        arguments: Arguments = self._decode_arguments(text)
        if (path := self._unknown_argument(arguments)) is not None:
            raise PayloadError(f"Task {self._name!r} has no parameter for the argument {path}.", path=path)
        return arguments

    def _unknown_in(self, stored: Any) -> str | None:
        try:
            return self._unknown_argument(msgspec.convert(stored, Arguments))
        except msgspec.ValidationError:
            return None

    def _unknown_argument(self, arguments: Arguments) -> str | None:
        if self._positions is not None and len(arguments.args) > self._positions:
            return f"$.args[{self._positions}]"
        if self._names is not None and not self._names.issuperset(arguments.kwargs):
            return f"$.kwargs{key_step(min(arguments.kwargs.keys() - self._names))}"
        return None
