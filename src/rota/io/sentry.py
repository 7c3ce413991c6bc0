"""Gives each run of a job a Sentry scope of its own, and reports the jobs that fail for good.

This is active only if the application has initialized version 2 or later of the SDK. An error in the SDK or in the
application's callbacks never affects a job.
"""

import importlib
import logging
import sys
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import Context as Variables
from contextvars import ContextVar, copy_context
from typing import Any, Final

SDK: Final = "sentry_sdk"
"""Code that runs for every job looks for this name in `sys.modules` before it calls anything here."""
CAPTURED_MAX: Final = 8
"""How many captured exceptions a run remembers. Each keeps its frames alive."""

_CAPTURED: Final[ContextVar[deque[BaseException]]] = ContextVar("rota_sentry_captured")
_MUTED: Final = ContextVar("rota_sentry_muted", default=False)


def new_scope(tags: Mapping[str, Any]) -> Variables | None:
    """Returns a copy of the context variables with a new scope, or None if Sentry is not in use."""
    captured = deque[BaseException](maxlen=CAPTURED_MAX)

    def remember(event: Any, exc_info: Any) -> Any:
        if _MUTED.get():
            return None
        captured.append(exc_info[1])
        return event

    with suppress(Exception):
        if (sdk := sys.modules[SDK]).is_initialized():
            with sdk.isolation_scope() as scope:
                scope.clear_breadcrumbs()
                scope.set_new_propagation_context()
                scope.add_error_processor(remember)
                for name, value in tags.items():
                    scope.set_tag(name, value)
                variables = copy_context()
            variables.run(_CAPTURED.set, captured)
            return variables
    return None


@contextmanager
def muted() -> Iterator[None]:
    """Drops the errors that the block sends or logs in a job's scope."""
    token = _MUTED.set(True)
    try:
        yield
    finally:
        _MUTED.reset(token)


def has_captured(error: BaseException | None, variables: Variables) -> bool:
    """Returns whether Sentry was given this exception in a scope, even if the application then dropped the event."""
    return any(one is error for one in tuple(variables.get(_CAPTURED, ())))


def capture(record: logging.LogRecord, *, fingerprint: list[str] | None) -> None:
    """Sends a record as the logging integration would, so that `ignore_logger` and `before_send` treat both alike."""
    with suppress(Exception), sys.modules[SDK].new_scope() as scope:
        if fingerprint is not None:
            scope.fingerprint = fingerprint
        importlib.import_module(f"{SDK}.integrations.logging").EventHandler().handle(record)


def flush(wait_s: float) -> None:
    """Waits until the pending events are sent."""
    if SDK in sys.modules:
        with suppress(Exception):
            sys.modules[SDK].flush(timeout=wait_s)
