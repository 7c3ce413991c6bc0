"""Describes where a child process finds the modules and hooks of the program."""

from typing import Final, Literal

from msgspec import Struct

CHILD_MAIN: Final = "__rota_child__"
"""The name under which a child runs the program's main file."""
HookType = Literal["middleware", "enqueue_middleware", "lifespan"]


class ModulePath(Struct, frozen=True):
    """A module to import, or the program's main file at `main_path`."""

    name: str
    main_path: str | None = None


class HookPath(Struct, frozen=True):
    """Where to find a hook.

    Attributes:
        type: The decorator that registered it.
        name: The qualified name of its function.
        registered_by: The module whose import registered it.
        number: How many hooks of the same type and name that module had registered before.
        module: The module that defines the function, if it can be found there by name.
    """

    type: HookType
    name: str
    registered_by: ModulePath
    number: int
    module: ModulePath | None

    def __str__(self) -> str:
        described = "lifespan hook" if self.type == "lifespan" else self.type.replace("_", " ")
        return f"{described} {self.name.rpartition('<locals>.')[2]!r}"
