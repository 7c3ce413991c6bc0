"""`rota.resource`, and the graph of providers behind a task's `rota.Depends` parameters. Pure."""

import functools
import inspect
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass, replace
from types import FunctionType, MethodType
from typing import Any, Final, ForwardRef

from rota.errors import SettingsError
from rota.reflection.introspection import signature_of
from rota.worker.handlers import markers
from rota.worker.handlers.task_arguments import VARIADIC

DEPTH_MAX: Final = 50
"""The longest chain of providers. Only a cycle, which quoted annotations allow, is longer."""


class _Resource(functools.partial[Any]):
    """A marked provider. The function itself stays unmarked, because it may belong to a library."""


def resource[**P, T](provider: Callable[P, T], /) -> Callable[P, T]:
    """Makes a provider run once in each process, when a job first needs it, instead of once for each run.

    Use it as a decorator. All jobs of the process share the value. The code after a generator's `yield` runs when the
    process ends. See docs/guide/hooks.md#dependencies-and-resources.

    Args:
        provider: A function or a generator function, plain or async. It may depend on other resources.

    Raises:
        SettingsError: The provider is not callable.
    """
    if not callable(provider):
        raise SettingsError(f"rota.resource takes a function, not a {type(provider).__name__}.")
    return functools.update_wrapper(_Resource(provider), provider, updated=())


@dataclass(frozen=True, slots=True)
class Provider:
    """A function that `rota.Depends` names.

    Attributes:
        function: The function.
        key: Is equal for all mentions of the function.
        needs: The providers of its own parameters.
        plain: Its other parameters, which get the task's arguments, except those that a partial binds.
        is_resource: Whether a process calls it only once.
        is_async: Whether it needs an event loop.
        is_generator: Whether it yields its value, and has a teardown.
    """

    function: Callable[..., Any]
    key: Hashable
    needs: Mapping[str, Provider]
    plain: tuple[inspect.Parameter, ...]
    is_resource: bool
    is_async: bool
    is_generator: bool

    @property
    def name(self) -> str:
        """The function's name, for messages."""
        return _name_of(self.function)


type Overrides = Mapping[Hashable, Provider]
"""A test's replacements, by the key of the provider that each replaces."""


def needs_of_task(function: Callable[..., Any], *, name: str, is_async: bool) -> dict[str, Provider]:
    """Returns the providers of a task's parameters. Raises `SettingsError` if a worker could not call them."""
    needs = _needs_of(function, owner=f"task {name!r}", depth=0)
    if not is_async:
        for provider in with_indirect(needs):
            check_plain(provider, task=name)
    return needs


def check_plain(provider: Provider, *, task: str) -> None:
    """Raises `SettingsError` if a plain task cannot use a provider."""
    if provider.is_async:
        raise SettingsError(
            f"Task {task!r} is a plain function, but depends on {provider.name}, which is async and whose value "
            "belongs to an event loop. Make the task async, or the provider plain."
        )


def override(provider: Callable[..., Any], replacement: Any) -> Overrides:
    """Returns the entry that replaces a provider with another function or class, or else with a value."""
    if not callable(provider):
        raise SettingsError(f"queue.override takes the provider first, not a {type(provider).__name__}.")
    # `isinstance` would believe a mock that has a function as its spec.
    is_provider = issubclass(type(replacement), FunctionType | MethodType | functools.partial | type)
    function = replacement if is_provider else lambda: replacement
    is_resource = _is_resource(provider) or _is_resource(function)
    return {_key_of(provider): _describe(function, is_resource=is_resource, depth=0)}


def with_overrides(needs: Mapping[str, Provider], overrides: Overrides) -> dict[str, Provider]:
    """Replaces providers at any depth. A replacement that depends on the provider it replaces gets the original."""
    replaced = {}
    for name, original in needs.items():
        provider = overrides.get(original.key, original)
        others = {key: one for key, one in overrides.items() if key != original.key}
        replaced[name] = replace(provider, needs=with_overrides(provider.needs, others))
    return replaced


def resources_among(needs: Mapping[str, Provider]) -> list[Provider]:
    """Returns the resources that these providers are or need, each after those that it needs itself."""
    return list({one.key: one for one in with_indirect(needs) if one.is_resource}.values())


def with_indirect(needs: Mapping[str, Provider]) -> Iterator[Provider]:
    """Yields these providers and all that they need."""
    for provider in needs.values():
        yield from with_indirect(provider.needs)
        yield provider


def _needs_of(function: Callable[..., Any], *, owner: str, depth: int) -> dict[str, Provider]:
    if depth > DEPTH_MAX:
        raise SettingsError(f"The dependencies of {owner} form a cycle. Remove one rota.Depends from it.")
    needs = {}
    for name, dependency in markers.dependencies_of(function).items():
        if isinstance(dependency.provider, ForwardRef):
            raise SettingsError(
                f"Parameter {name!r} of {owner} depends on `{dependency.provider.__forward_arg__}`, which its "
                "annotation cannot find. Define the provider further up. If it is local to a function, a quoted "
                "annotation or one under `from __future__ import annotations` cannot see it: write it as the default, "
                f"`{name}=rota.Depends(…)`."
            )
        if not callable(dependency.provider) or type(dependency.provider) is markers.Dependency:
            raise SettingsError(
                f"Parameter {name!r} of {owner} depends on a {type(dependency.provider).__name__}. Write "
                "rota.Depends(function), without calling the function, and define that function further up."
            )
        _check_takes_keyword(function, name, owner=owner)
        is_resource = _is_resource(dependency.provider)
        needs[name] = _describe(dependency.provider, is_resource=is_resource, depth=depth + 1)
    return needs


def _check_takes_keyword(function: Callable[..., Any], name: str, *, owner: str) -> None:
    declared = signature_of(function).parameters
    has_rest = any(one.kind is one.VAR_POSITIONAL for one in declared.values())
    own = declared.get(name)
    if own is not None and own.kind is not own.KEYWORD_ONLY and (has_rest or own.kind is not own.POSITIONAL_OR_KEYWORD):
        raise SettingsError(f"Parameter {name!r} of {owner} is injected by name. Make it keyword-only.")
    outermost = signature_of(function, follow_wrapped=False).parameters if type(function) is FunctionType else declared
    if name not in outermost and not any(one.kind is one.VAR_KEYWORD for one in outermost.values()):
        raise SettingsError(
            f"Parameter {name!r} of {owner} is injected, but a decorator does not accept it. "
            "Make the decorator's wrapper pass **kwargs on."
        )


def _describe(function: Callable[..., Any], *, is_resource: bool, depth: int) -> Provider:
    owner = f"provider {_name_of(function)}"
    needs = _needs_of(function, owner=owner, depth=depth)
    layers = list(_layers(function))
    others = [one for one in markers.parameters_of(function) if one.name not in needs]
    for parameter in others:
        _check_not_for_fastapi(parameter, function, owner=owner)
    bound = {name for layer in layers if isinstance(layer, functools.partial) for name in layer.keywords}
    plain = tuple(one for one in others if one.name not in bound and one.kind not in VARIADIC)
    for needed in needs.values():
        if is_resource and not needed.is_resource:
            raise SettingsError(
                f"The resource {_name_of(function)} outlives a run, so it cannot depend on {needed.name}, which is "
                "called for each run. Decorate that with @rota.resource too."
            )
    yields_async = any(map(inspect.isasyncgenfunction, layers))
    is_async = yields_async or any(map(inspect.iscoroutinefunction, layers))
    is_generator = yields_async or any(map(inspect.isgeneratorfunction, layers))
    return Provider(function, _key_of(function), needs, plain, is_resource, is_async, is_generator)


def _check_not_for_fastapi(parameter: inspect.Parameter, function: Callable[..., Any], *, owner: str) -> None:
    if markers.is_for_fastapi(parameter, function):
        raise SettingsError(
            f"Parameter {parameter.name!r} of {owner} is declared for FastAPI, which a worker cannot resolve. "
            "Use rota.Depends, or a plain default."
        )


def _is_resource(function: Callable[..., Any]) -> bool:
    return any(isinstance(layer, _Resource) for layer in _layers(function))


def _layers(function: Any) -> Iterator[Any]:
    """Yields a callable, and the functions behind its partials, its decorators and its `__call__`."""
    yield function
    if isinstance(function, functools.partial):
        yield from _layers(function.func)
    elif isinstance(function, type):
        return
    elif hasattr(function, "__wrapped__"):
        yield from _layers(function.__wrapped__)
    elif inspect.isfunction(call := type(function).__call__):
        yield from _layers(call)


def _key_of(function: Callable[..., Any]) -> Hashable:
    return function if inspect.ismethod(function) else id(function)


def _name_of(function: Callable[..., Any]) -> str:
    return str(getattr(function, "__name__", type(function).__name__))
