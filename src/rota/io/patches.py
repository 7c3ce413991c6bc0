"""The only place where Rota replaces a function of Python or of a library.

Prefer the library's own hook, and install a patch only once the program needs it. docs/reference/patches.md lists every
patch, and a test compares that page with the functions that a task sees.
"""

from collections.abc import Callable, Sequence
from typing import Any

from rota.errors import RotaError
from rota.reflection.introspection import signature_of

Undo = Callable[[], None]


def install(owner: Any, name: str, wrap: Callable[[Any], Any], *, reason: str, takes: Sequence[str] = ()) -> Undo:
    """Replaces a function with `wrap(original)`, and returns a function that undoes that.

    If the program has wrapped the replacement in turn, the undo leaves both in place. So a replacement must keep
    working after it.

    Args:
        owner: The module, class or instance that has the function.
        name: The function's name.
        wrap: Makes the replacement from the original.
        reason: What Rota needs the patch for. It completes "Rota needs it to …".
        takes: The names of the original's parameters on which the replacement relies.

    Raises:
        RotaError: This version of the library has no such function, or it has other parameters.
    """
    original = getattr(owner, name, None)
    if not callable(original) or (takes and not _accepts(original, takes)):
        shown = getattr(owner, "__name__", type(owner).__name__)
        raise RotaError(
            f"This Python or library has no {shown}.{name}({', '.join(takes)}), which Rota needs to {reason}. "
            "Upgrade Rota, or use a version that it supports."
        )
    own = vars(owner).get(name)  # None if it is inherited.
    setattr(owner, name, replacement := wrap(original))

    def undo() -> None:
        if vars(owner).get(name) is replacement:
            delattr(owner, name) if own is None else setattr(owner, name, own)

    return undo


def _accepts(function: Callable[..., Any], names: Sequence[str]) -> bool:
    parameters = signature_of(function).parameters
    # Another library's wrapper may take anything.
    return parameters.keys() >= {*names} or any(one.kind is one.VAR_POSITIONAL for one in parameters.values())
