"""The options `retry_on` and `fail_on` of a kind, which decide by its class whether an exception is retried.

Classes are compared by their full names. An exception in a child process can then be matched in the worker, which is
the only process that is sure to have the kind's options.
"""

import sys
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

from rota.errors import JobTimeout, NotNow
from rota.queue.outcomes import Fail, HandlerOutcome

ErrorClasses = type[BaseException] | Sequence[type[BaseException]]
"""An exception class, or a tuple or list of them."""
Ancestry = frozenset[str]
"""The full names of an exception's class and of its base classes."""

_MAIN_MODULES: Final = ("__main__", "__rota_child__")


def as_tuple(classes: Any) -> Any:
    """Converts `ErrorClasses` to a tuple. Any other value is returned unchanged, for `class_faults` to report."""
    if isinstance(classes, type):
        return (classes,)
    return tuple(classes) if isinstance(classes, list) else classes


def class_faults(option: str, classes: Any) -> Iterable[tuple[bool, str]]:
    """Yields each validation condition for `retry_on` or `fail_on`, with the message to use if it is false."""
    if classes is None:
        return
    advice = f"give an exception class, or a tuple or list of them, such as {option}=(ConnectionError, TimeoutError)"
    if not isinstance(classes, tuple):
        yield False, f"has {option}={classes!r}; {advice}"
        return
    for one in classes:
        if not (isinstance(one, type) and issubclass(one, BaseException)):
            yield False, f"has {one!r} in {option}; {advice}"
        elif option == "fail_on" and issubclass(one, NotNow | HandlerOutcome) and not issubclass(one, Fail):
            yield False, f"has {one.__name__} in fail_on, but that is not an error; catch it and raise rota.Fail"


def ancestry_of(error: BaseException) -> Ancestry:
    """Returns the names under which `retry_on` and `fail_on` match an exception."""
    return frozenset(map(_full_name, type(error).__mro__))


class ErrorRules(NamedTuple):
    """`retry_on` and `fail_on` as the names of their classes, which can be sent to a child process."""

    retried: frozenset[str] | None
    failing: frozenset[str]

    def forbid_retry(self, errors: Iterable[Ancestry]) -> bool:
        """Returns whether any of the errors matches `fail_on`, or does not match a `retry_on` that is set."""
        return any(names & self.failing or (self.retried is not None and not names & self.retried) for names in errors)


def error_rules(
    retry_on: Iterable[type[BaseException]] | None, fail_on: Iterable[type[BaseException]] | None
) -> ErrorRules:
    """Returns the rules of a kind. A timeout need not be listed in `retry_on`."""
    retried = None if retry_on is None else frozenset(map(_full_name, (*retry_on, JobTimeout)))
    return ErrorRules(retried, frozenset(map(_full_name, fail_on or ())))


def forbid_retry(
    errors: Iterable[Ancestry],
    *,
    retry_on: Iterable[type[BaseException]] | None,
    fail_on: Iterable[type[BaseException]] | None,
) -> bool:
    """Applies the rules of a kind to errors."""
    return error_rules(retry_on, fail_on).forbid_retry(errors)


def _full_name(cls: type) -> str:
    module = cls.__module__
    # A child process imports the program's main module under another name.
    if module in _MAIN_MODULES:
        spec = getattr(sys.modules.get(module), "__spec__", None)
        module = "__main__" if spec is None else spec.name
    # A factory's classes share their qualified name, even if it renames them.
    return f"{module}.{cls.__qualname__}:{cls.__name__}"
