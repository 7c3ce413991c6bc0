"""A task's options `aliases` and `upgrade`, with which it runs the jobs of its former names and parameters. Pure."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from msgspec import structs

from rota.errors import SettingsError
from rota.queue.new_job import KindRules
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.noted import Decode
from rota.queue.payloads.payload_type import UNDECLARED, PayloadType
from rota.worker.handlers.handler import FORMER, Handler
from rota.worker.handlers.task_arguments import Arguments
from rota.worker.handlers.upgrades import Upgrade, as_current, upgraded_text, upgrading

NAME_CHARS_MAX: Final = 200


@dataclass(frozen=True, slots=True)
class Former:
    """The options of the task `name`. Its handler's function has them in the attribute `FORMER`."""

    name: str
    aliases: tuple[str, ...]
    upgrade: Upgrade | None
    arguments: Arguments

    def decoder(self, kind: str) -> Decode | None:
        """Returns the decoder for the jobs of one of the task's names, or None if they need no conversion."""
        if self.upgrade is None:
            return None
        return upgrading(self.arguments, self.upgrade, is_alias=kind in self.aliases)

    def rules(self, kind: str, of_task: KindRules) -> KindRules:
        """Returns the rules for an enqueue under one of the task's names. `options` gets the upgraded arguments."""
        rules = structs.replace(of_task, name=kind)
        if self.upgrade is None:
            return rules
        is_alias = kind in self.aliases
        if is_alias:
            payload_type = _FormerPayload(self, kind)
            rules = structs.replace(rules, payload_type=lambda: payload_type)
        if rules.declared is None or (compute := rules.declared.compute) is None:
            return rules
        convert = partial(upgraded_text, arguments=self.arguments, upgrade=self.upgrade, is_alias=is_alias)
        declared = structs.replace(rules.declared, compute=lambda text: compute(convert(text)))
        return structs.replace(rules, declared=declared)

    def version(self) -> str | None:
        """Returns a text that changes with the task's name and its parameters, or None if it has no `upgrade`."""
        if self.upgrade is None:
            return None
        return f"{self.name} {self.arguments.signature.as_json()}"

    def next_payload(self, kind: str, text: str) -> str:
        """Returns the payload to store for a job that runs again with new arguments, which must not be converted."""
        return as_current(text) if kind in self.aliases else text


class _FormerPayload(PayloadType):
    """The arguments of a former name. They are stored as they are given, and must fit the task after its `upgrade`."""

    def __init__(self, former: Former, alias: str) -> None:
        super().__init__(Any)
        self._former = former
        self._alias = alias
        self.task_names = former.arguments.task_names

    def encode(self, value: Any) -> str:
        text = UNDECLARED.encode({} if value is None else value)
        if decode := self._former.decoder(self._alias):
            decode(text)
        return text


def checked_former(name: str, arguments: Arguments, *, aliases: Any, upgrade: Any) -> Former:
    """Returns a task's options. Raises `SettingsError` if one is invalid."""
    aliases = () if aliases is None else aliases
    if not isinstance(aliases, list | tuple) or not all(isinstance(alias, str) for alias in aliases):
        raise SettingsError(f'Task {name!r} has aliases={aliases!r}; give a list of its former names: ["old_name"].')
    for alias in aliases:
        check_text(f"An alias of task {name!r}", alias)
        if not 1 <= len(alias) <= NAME_CHARS_MAX or alias == name:
            raise SettingsError(
                f"Task {name!r} has the alias {alias[:50]!r}; give another name, of 1 to {NAME_CHARS_MAX} characters."
            )
    if upgrade is not None and (not callable(upgrade) or inspect.iscoroutinefunction(upgrade)):
        raise SettingsError(
            f"Task {name!r} has upgrade={upgrade!r}; give a plain function that takes the stored arguments as a dict, "
            "and returns the current ones."
        )
    aliases = tuple(dict.fromkeys(map(str, aliases)))
    arguments.task_names = (name, *aliases) if aliases else ()
    arguments.has_upgrade = upgrade is not None
    return Former(name, aliases, upgrade, arguments)


def aliases_by_task(functions: Mapping[str, Callable[..., Any]]) -> dict[str, tuple[str, ...]]:
    """Returns the aliases of each task that has any. Raises `SettingsError` if two tasks would run the same jobs."""
    found: dict[str, tuple[str, ...]] = {}
    owners = {name: name for name in functions}
    for name, function in functions.items():
        for alias in getattr(function, FORMER).aliases if hasattr(function, FORMER) else ():
            if (owner := owners.setdefault(alias, name)) != name:
                other = "another task's name" if owner == alias else f"an alias of task {owner!r}"
                raise SettingsError(f"The alias {alias!r} of task {name!r} is also {other}. Remove one of them.")
            found[name] = (*found.get(name, ()), alias)
    return found


def with_former_names(
    table: Mapping[str, Sequence[str]], aliases: Mapping[str, Sequence[str]]
) -> dict[str, tuple[str, ...]]:
    """Returns the setting `roles` with each task's aliases beside its name."""
    return {
        role: (*names, *(alias for name in names for alias in aliases.get(name, ()))) for role, names in table.items()
    }


def under_each_name(handler: Handler, aliases: Sequence[str]) -> dict[str, Handler]:
    """Returns a task's handlers by name."""
    former: Former = getattr(handler.function, FORMER)
    names = (handler.kind.name, *aliases)
    others = {name: tuple(other for other in names if other != name) for name in names}
    handlers = {names[0]: replace(handler, kind=replace(handler.kind, other_names=others[names[0]]))}
    for alias in aliases:
        arguments = copy(former.arguments)
        arguments.upgrading = former.decoder(alias)
        kind = replace(handler.kind, name=alias, other_names=others[alias], payload_type=arguments)
        handlers[alias] = replace(handler, kind=kind, decode=arguments.upgrading or handler.decode)
    return handlers
