"""Observes the calls of a function for a while. Python's audit hooks cannot be removed, and slow down every `id()`."""

import contextlib
import functools
import inspect
import pkgutil
from collections.abc import Callable
from types import FunctionType, MethodType
from typing import Any

from rota.io import patches


class _Observed(functools.partial[Any]):
    """Stands in for a function. `from os import mkdir` keeps it for good, so `stop` points it at the original."""

    __wrapped__: Any
    path: str

    def stop(self) -> None:
        self.__setstate__((self.__wrapped__, (), {}, vars(self)))  # type: ignore[attr-defined]

    def __get__(self, instance: object, _owner: type | None = None) -> Any:
        binds = instance is not None and isinstance(inspect.unwrap(self), FunctionType)
        return MethodType(self, instance) if binds else self

    def __eq__(self, other: object) -> bool:  # As in `os.open in os.supports_dir_fd`.
        return bool(self.__wrapped__ == other)

    def __hash__(self) -> int:
        return hash(self.__wrapped__)

    def __reduce__(self) -> tuple[Any, ...]:
        return pkgutil.resolve_name, (self.path,)


def before(owner: Any, name: str, listener: Callable[..., object], *, reason: str) -> patches.Undo:
    """Passes the arguments of each call to `listener` first."""

    def call(original: Any, /, *args: Any, **kwargs: Any) -> Any:
        with contextlib.suppress(OSError, TypeError, ValueError):  # The call itself reports invalid arguments.
            listener(*args, **kwargs)
        try:
            return original(*args, **kwargs)
        except Exception as error:
            # Without this frame, the traceback and the error's group are the same as without the observer.
            error.__traceback__ = error.__traceback__ and error.__traceback__.tb_next
            raise

    return _install(owner, name, call, reason)


def after(owner: Any, name: str, listener: Callable[[Any], object], *, reason: str) -> patches.Undo:
    """Passes the result of each call to `listener`."""

    def call(original: Any, /, *args: Any, **kwargs: Any) -> Any:
        listener(result := original(*args, **kwargs))
        return result

    return _install(owner, name, call, reason)


def _install(owner: Any, name: str, call: Callable[..., Any], reason: str) -> patches.Undo:
    if (original := getattr(owner, name, None)) is None:  # This system lacks it.
        return lambda: None
    observed = _Observed(call, original)
    functools.update_wrapper(observed, original).path = f"{owner.__name__}:{name}"  # type: ignore[attr-defined]
    remove = patches.install(owner, name, lambda _: observed, reason=reason)

    def undo() -> None:
        remove()
        observed.stop()

    return undo
