"""Carries an exception from a child process to its parent, with its type name, message, traceback and causes."""

import contextlib
import pickle
import sys
import traceback
from dataclasses import dataclass
from types import FrameType, TracebackType
from typing import Final

from rota.io.logs.records import traceback_of
from rota.io.logs.redaction import CHARS_MAX

CHAIN_MAX: Final = 10
"""The most exceptions that are kept of a chain of causes."""


@dataclass(frozen=True, slots=True)
class RemoteError:
    """An exception as plain data.

    Attributes:
        module: The module of its class.
        name: The qualified name of its class.
        message: Its text.
        pickled: The exception itself, if it can be pickled and is small.
        frames: The module, file, line and function of each frame of its traceback.
        cause: The previous exception in the chain.
        explicit: Whether it was raised `from` that one.
    """

    module: str
    name: str
    message: str
    pickled: bytes | None
    frames: tuple[tuple[str, str, int, str], ...]
    cause: RemoteError | None
    explicit: bool

    @classmethod
    def of(cls, error: BaseException, entry: TracebackType | None, depth: int = 1) -> RemoteError:
        """Captures an exception and its traceback, even if the exception's own methods raise."""
        message, pickled = "<exception str() failed>", None
        with contextlib.suppress(BaseException):
            message = str(error)[:CHARS_MAX]
            pickled = data if len(data := pickle.dumps(error)) <= CHARS_MAX else None
        frames = tuple(
            (str(frame.f_globals.get("__name__")), frame.f_code.co_filename, line or 0, frame.f_code.co_name)
            for frame, line in traceback.walk_tb(entry)
        )
        previous = error.__cause__ if error.__suppress_context__ else error.__context__
        cause = None if previous is None or depth >= CHAIN_MAX else cls.of(previous, traceback_of(previous), depth + 1)
        kind = type(error)
        return cls(kind.__module__, kind.__qualname__, message, pickled, frames, cause, error.__cause__ is not None)

    def rebuilt(self) -> BaseException:
        """Returns the exception, or a stand-in of the same name and message. Its frames have no local variables."""
        error = self._unpickled()
        if error is None:
            module = "__main__" if self.module == "__rota_child__" else self.module
            names = {"__module__": module, "__qualname__": self.name}
            error = type(self.name.rpartition(".")[2], (Exception,), names)(self.message)
        assert error is not None, "it has just been made"
        entry = None
        for module, file, line, function in reversed(self.frames):
            entry = TracebackType(entry, _frame(module, file, line, function), -1, line)
        if self.cause is not None:
            setattr(error, "__cause__" if self.explicit else "__context__", self.cause.rebuilt())
        return error.with_traceback(entry)

    def _unpickled(self) -> BaseException | None:
        if self.pickled is not None and self.module in sys.modules:
            with contextlib.suppress(Exception):
                error = pickle.loads(self.pickled)  # noqa: S301 - from this process's own child
                # If the constructor builds the message, unpickling produces a different one.
                if isinstance(error, BaseException) and str(error) == self.message:
                    return error
        return None


def _frame(module: str, file: str, line: int, function: str) -> FrameType:
    """Returns a frame with this source location. Python creates frames only by running code."""
    code = compile("current()", file, "eval").replace(co_name=function, co_firstlineno=line)
    frame: FrameType = eval(code, {"__name__": module, "__builtins__": {"current": sys._getframe}}, {})  # noqa: S307 - the constant above
    return frame
