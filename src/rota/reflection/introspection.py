"""Inspects the program's functions and its call stack.

Reading an annotation evaluates it, which fails if only a type checker imports one of its names. The functions here
return such an annotation as a `ForwardRef`, which callers treat like a quoted one.
"""

import inspect
from annotationlib import Format, get_annotations
from collections.abc import Callable
from typing import Any, ForwardRef


def signature_of(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Like `inspect.signature`, but an annotation need not be resolvable."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)


def annotations_of(function: Callable[..., Any]) -> dict[str, Any]:
    """Like `inspect.get_annotations`, but an annotation need not be resolvable."""
    return get_annotations(function, format=Format.FORWARDREF)


def as_quoted(annotation: Any) -> Any:
    """Returns the text of an unresolved annotation, and any other annotation unchanged."""
    return annotation.__forward_arg__ if isinstance(annotation, ForwardRef) else annotation


def program_stacklevel() -> int:
    """Returns the `stacklevel` that makes the caller's warning point at the first line outside Rota."""
    level, frame = 0, inspect.currentframe()
    while frame is not None and str(frame.f_globals.get("__name__")).partition(".")[0] in ("rota", "contextlib"):
        level, frame = level + 1, frame.f_back
    return level
