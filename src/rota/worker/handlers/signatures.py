"""Recognizes a handler that expects the fields of its payload as arguments, as a Celery task would. Pure.

Rota calls a handler with `(ctx, payload)`. A function such as `f(user_id)` can be called that way too, so only the
names and annotations of its parameters show the mistake. That is a guess, so the result is a warning.
"""

import functools
import re
import sys
from collections.abc import Callable
from inspect import Parameter
from typing import Any, Final

from rota.reflection.introspection import as_quoted, signature_of
lazy from rota.worker.handlers.markers import without_injected

_CONTEXT: Final = re.compile(r"^_|^c$|^cx$|ctx|context", re.IGNORECASE)


def signature_warning(function: Callable[..., Any], *, kind: str) -> str | None:
    """Returns a warning if a handler's parameters will not receive what they seem to expect, or else None."""
    try:
        signature = signature_of(function)
    except TypeError, ValueError:
        return None
    # A program that has not used `rota.Depends` need not load its module.
    if "rota.worker.handlers.markers" in sys.modules:
        signature = without_injected(signature, function)
    parameters = list(signature.parameters.values())
    positional = [p for p in parameters if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]
    if sum(p.default is p.empty for p in positional) > 2:
        # It cannot be called at all, which `make_handler` reports as an error.
        return None
    name = getattr(function, "__name__", "").strip("<>") or "handler"
    advice = f"Write `def {name}(ctx, payload)`"
    if positional and not _is_context(positional):
        first = positional[0].name
        takes_whole = first in ("payload", "data", "job", "self") or any(map(_names_context, positional[1:]))
        return (
            f"Task {kind!r} gets the job's context, not its payload, in `{first}`. {advice}"
            + ("" if takes_whole else f' and read payload["{first}"]')
            + f". If `{first}` is meant to be the context, name it ctx or annotate it with rota.Context."
        )
    if len(positional) > 1 or any(p.kind is p.VAR_POSITIONAL for p in parameters):
        return None
    # Beside a context, or in a partial, a keyword parameter with a default is usually a setting of the handler.
    has_settings = bool(positional) or isinstance(function, functools.partial)
    for p in parameters:
        if p.kind is p.VAR_KEYWORD or (p.kind is p.KEYWORD_ONLY and not has_settings):
            shown = f"**{p.name}" if p.kind is p.VAR_KEYWORD else p.name
            return (
                f"Task {kind!r} gets nothing in `{shown}`: a payload is one argument, not keyword "
                f"arguments. {advice} and read the fields from payload."
            )
    return None


def _is_context(positional: list[Parameter]) -> bool:
    """Returns whether the first parameter is meant for the context."""
    first, *rest = positional
    if _names_context(first) or getattr(first.annotation, "_is_protocol", False):
        return True
    if not rest or (_names_context(rest[0]) and not rest[0].name.startswith("_")):
        return False
    # Before a payload, the first parameter may be a custom context that a decorator provides.
    return rest[0].name == "payload" or _has_class(first) or _has_class(rest[0])


def _names_context(parameter: Parameter) -> bool:
    annotation = _annotation_text(parameter)
    return bool(_CONTEXT.search(parameter.name) or "Context" in annotation or "Ctx" in annotation)


def _has_class(parameter: Parameter) -> bool:
    """Returns whether the parameter is annotated with something other than a scalar type."""
    words = set(re.findall(r"\w+", _annotation_text(parameter)))
    return bool(words - {"typing", "Any", "object", "Optional", "None", "int", "str", "float", "bool"})


def _annotation_text(parameter: Parameter) -> str:
    annotation = as_quoted(parameter.annotation)
    if annotation is parameter.empty:
        return ""
    return annotation.__name__ if type(annotation) is type else str(annotation)
