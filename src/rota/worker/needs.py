"""Tells the producer what a job needs from a worker, where only the declaration of its task shows that.

The database keeps older workers from starting such a job. See docs/adr/0022-rolling-upgrades.md.
"""

from collections.abc import Callable
from functools import cache

from rota.queue.declared_kinds import needed_feature
from rota.reflection.introspection import signature_of
from rota.worker.decorated_arguments import DecoratedArguments
from rota.worker.task_arguments import Arguments


def needs_of(payload_type: object, *, at_most_once: bool, compensate: bool) -> Callable[[str], str | None] | None:
    """Returns the `needs` of a kind's rules, or None if any worker can run its jobs."""
    if feature := needed_feature(at_most_once=at_most_once, compensate=compensate):
        return lambda _payload: feature
    if not isinstance(payload_type, DecoratedArguments):
        return None
    # Release 0.2.0 decodes a payload for the innermost function, as if it had no decorator.
    undecorated = cache(lambda: Arguments(payload_type.function, signature_of(payload_type.function), kind=""))

    def needs(payload: str) -> str | None:
        try:
            is_readable = _call_shape(undecorated(), payload) == _call_shape(payload_type, payload)
        except Exception:
            is_readable = False
        return None if is_readable else "decorated arguments"

    return needs


def _call_shape(arguments: Arguments, payload: str) -> tuple[int, set[str]]:
    args, kwargs = arguments.for_call(arguments.decoder()(payload))
    return len(args), set(kwargs)
