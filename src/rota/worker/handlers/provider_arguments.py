"""Decides which arguments of a task its providers get, by the names of their plain parameters. Pure."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from inspect import Parameter, Signature
from typing import Any, Final

from rota.errors import SettingsError
from rota.queue.payloads.records import is_field_info
from rota.worker.handlers import markers
from rota.worker.handlers.decorated_arguments import CallShape
from rota.worker.handlers.providers import Provider, with_indirect

_RENAME: Final = "Rename the parameter, or bind it with functools.partial."


class ProviderArguments:
    """The arguments that a task offers to its providers.

    Args:
        task: The task's name.
        shape: How its function is called.
        own: The signature of the function behind its decorators.
        injected: Its parameters with `rota.Depends`.
    """

    def __init__(self, task: str, shape: CallShape, own: Signature, injected: Collection[str]) -> None:
        self._task = task
        self._signatures = shape.signature, own
        self._offered = _named(shape.signature) - shape.optional - set(injected)
        self._decorated = (_named(own) | _named(shape.signature)) - self._offered - set(injected)

    def check(self, needs: Mapping[str, Provider]) -> None:
        """Raises `SettingsError` if a provider would lack an argument, or would only seem to get one."""
        for provider in with_indirect(needs):
            for parameter in provider.plain:
                self._check_parameter(parameter, provider)

    def _check_parameter(self, parameter: Parameter, provider: Provider) -> None:
        name = parameter.name
        subject = f"Parameter {name!r} of provider {provider.name} cannot get the argument of task {self._task!r}"
        if name not in self._offered and name not in self._decorated:
            if markers.is_required(parameter):
                raise SettingsError(
                    f"Nothing provides parameter {name!r} of provider {provider.name}: task {self._task!r} has no "
                    "such argument. Give it a default or rota.Depends(…). For the job's context, call rota.current()."
                )
        elif provider.is_resource:
            raise SettingsError(f"{subject}, because all jobs of a process share a resource. {_RENAME}")
        elif name in self._decorated:
            raise SettingsError(f"{subject}, because a decorator of the task may supply it. {_RENAME}")
        elif parameter.kind is parameter.POSITIONAL_ONLY:
            raise SettingsError(f"{subject}, which is passed by name. Remove the / after the parameter.")

    def of_call(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the arguments of a call by name, with the task's defaults."""
        shaped, own = self._signatures
        with suppress(TypeError):
            return _by_name(shaped, args, kwargs)
        return _by_name(own, args, kwargs)


def taken_by(provider: Provider, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Returns those of a call's arguments for which a provider has a parameter."""
    names = (one.name for one in provider.plain if one.kind is not one.POSITIONAL_ONLY)
    return {name: arguments[name] for name in names if name in arguments}


def check_for_chunks(needs: Mapping[str, Provider], names: Collection[str], *, task: str) -> None:
    """Raises `SettingsError` if a provider of a chunk task has a parameter with one of these names."""
    for provider in with_indirect(needs):
        for parameter in provider.plain:
            if parameter.name in names:
                raise SettingsError(
                    f"Parameter {parameter.name!r} of provider {provider.name} gets no argument of chunk task "
                    f"{task!r}, whose calls serve many jobs. {_RENAME} For the tenant, call rota.current()."
                )


def _named(signature: Signature) -> set[str]:
    return {name for name, one in signature.parameters.items() if one.kind is not one.VAR_KEYWORD}


def _by_name(signature: Signature, args: Sequence[Any], kwargs: Mapping[str, Any]) -> dict[str, Any]:
    bound = signature.bind_partial(*args, **kwargs)
    bound.apply_defaults()
    named = dict(kwargs)
    for name, value in bound.arguments.items():
        if is_field_info(value):
            named[name] = value.get_default(call_default_factory=True)
        elif signature.parameters[name].kind is not Parameter.VAR_KEYWORD:
            named[name] = value
    return named
