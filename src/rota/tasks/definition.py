"""Where a function is defined: the module in its kind's name, and whether a cell or a reload has defined it again."""

import sys
from collections.abc import Callable
from pathlib import PurePath
from typing import Any, NamedTuple


class Definition(NamedTuple):
    """Where and when a function was defined.

    Attributes:
        name: Its module and qualified name.
        spec: Its module's `__spec__` at that time, which `importlib.reload` replaces.
        is_interactive: Whether it was typed into a notebook or a shell.
    """

    name: tuple[str, str]
    spec: object
    is_interactive: bool

    @classmethod
    def of(cls, function: Callable[..., Any]) -> Definition:
        """Describes a function that has just been defined."""
        module_name = getattr(function, "__module__", None) or ""
        module = sys.modules.get(module_name)
        is_interactive = module_name == "__main__" and (hasattr(sys, "ps1") or not hasattr(module, "__file__"))
        name = module_name, getattr(function, "__qualname__", "")
        return cls(name, getattr(module, "__spec__", None), is_interactive)

    def is_replaced_by(self, later: Definition) -> bool:
        """Returns whether the later function is a new version of this one."""
        return later.name == self.name and (later.is_interactive or later.spec is not self.spec)


def module_of(function: Callable[..., Any]) -> str:
    """Returns the name of a function's module. A script gets the name under which a worker would import it."""
    return importable_name(getattr(function, "__module__", None) or "__main__")


def importable_name(name: str) -> str:
    """Returns the name of a loaded module. A script gets the name under which a worker would import it."""
    if not (name.startswith("__") and name.endswith("__")):
        return name
    module = sys.modules.get(name)
    spec_name = getattr(getattr(module, "__spec__", None), "name", name)
    return spec_name if spec_name != name else PurePath(getattr(module, "__file__", None) or name).stem
