"""Observes the import of a program, for values that differ in each interpreter and that forks would share.

It records where such a value comes from, so it does not matter how the call is spelt or what keeps the result. The
sources are wrapped while the import lasts.
"""

import builtins
import contextlib
import ctypes
import functools
import io
import logging
import os
import random
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType, FrameType, ModuleType
from typing import Any, Final

from rota.io import patches
from rota.io.libraries import LIBRARIES
from rota.io.process.cleanup import buffered_files, observers, own_files
from rota.io.process.forks import clock_values, generators
from rota.io.process.forks.live_objects import instances_of

PID: Final = "read the process ID"
RANDOM: Final = "made a random value"
TEMPORARY: Final = "made a temporary path"
SOCKETS: Final = "opened a pair of sockets"
HARMLESS: Final = {
    PID: (
        "logging", "tempfile", "threading", "asyncio", "redis", "sentry_sdk", "opentelemetry", "prometheus_client",
        "structlog", "loguru", "psutil._pslinux", "joblib", "bson", "pymongo", "billiard",
    ),
    RANDOM: (
        "tempfile", "rich", "sentry_sdk", "opentelemetry", "redis.connection", "redis.asyncio.connection", "bson",
        "billiard", "openai.lib", "scipy.stats._distribution_infrastructure",
    ),
    SOCKETS: ("asyncio", "uvloop"),
    TEMPORARY: ("ctypes",),
}  # fmt: skip
"""The modules that do not keep such a value, or that notice a fork, or whose value may be shared."""
_MAKES_NAMES: Final = re.compile(r"\b(mk[ds]?temp|uuidgen|u?random|rand|getpid)\b")
"""Programs and C functions whose result differs each time."""
_REASON: Final = "decide whether a program can be forked"
_RANDOM_FILES: Final = ("/dev/urandom", "/dev/random", "/proc/sys/kernel/random/uuid")
_ROTA: Final = os.path.join(Path(__file__).parents[3], "")


class ImportWatch:
    """The observation of this process. It begins when the object is created.

    Attributes:
        earlier: Returns the doubt about the modules that were imported before that (`import_probe`).
        objects: After `end`, the random generators and log handlers, which a fork must reset.
    """

    def __init__(self) -> None:
        own_files.track()
        self.generators = generators.Generators()
        self.earlier: Callable[[], str | None] = lambda: None
        self.objects: list[Any] = []
        self._began_at = time.time()
        self._doubts: list[str] = []
        self._created: dict[str, str] = {}
        self._earlier_modules = set(sys.modules)
        self._seeding_code: list[CodeType] = []
        self._undo = own_files.on_creation(self._on_creation)
        self._wrap_sources()
        self._wrap_seed()

    def end(self) -> str | None:
        """Ends the observation, and describes what forks must not share. Later calls return the same."""
        if self._undo:
            while self._undo:
                self._undo.pop()()
            try:
                self._doubts += filter(None, self._inspect())
            except Exception as error:
                self._doubts.append(f"left objects that cannot be inspected ({error!r})")
            own_files.track(bool(own_files.deleting_hooks()))
        return next(iter(self._doubts), None)

    def _inspect(self) -> Iterator[str | None]:
        yield self.earlier()
        kept = (*generators.classes(), logging.Handler)
        found = instances_of(*kept, *buffered_files.classes())
        self.objects = [one for one in found if isinstance(one, kept)]
        buffered_files.remember(found)
        yield next((doubt for path, doubt in self._created.items() if os.path.lexists(path)), None)
        yield "opened an archive or a compressed file for writing" if buffered_files.has_unfinished() else None
        modules = [
            module
            for name, module in list(sys.modules.items())
            if name not in self._earlier_modules and type(module) is ModuleType and _is_of_program(module)
        ]
        yield self.generators.doubt(self.objects, lambda: _constants([*self._seeding_code, *map(_code_of, modules)]))
        if variable := clock_values.find(modules, since=self._began_at):
            yield f"made a name from the time, in {variable}"

    def _note(self, action: str) -> None:
        if doubt := _doubt(action):
            self._doubts.append(doubt)

    def _on_draw(self, _value: object) -> None:
        if not self._doubts and generators.GLOBAL not in self.generators.seeded:
            self._note(RANDOM)
            self.generators.excuse_draws()

    def _on_entropy(self, value: bytes) -> None:
        if len(value) == generators.ENTROPY_BYTES:
            self.generators.entropy[int.from_bytes(value)] = _doubt(RANDOM)
        else:
            self._note(RANDOM)

    def _on_creation(self, path: str, exclusive: bool) -> None:
        if any(frame.f_code.co_name in ("mkdtemp", "_mkstemp_inner") for frame in _frames()):
            self._note(TEMPORARY)
        # Every process would use a log file or an output folder with a plain name. A number may be a counter or a time.
        exclusive = exclusive and not any(frame.f_locals.get("exist_ok") for frame in _frames() if _is_python(frame))
        if (exclusive or re.search(r"\d", os.path.basename(path))) and (doubt := _doubt(f"created {path}")):
            self._created[path] = doubt

    def _on_open(self, file: object, *_: object, **__: object) -> None:
        if str(file) in _RANDOM_FILES:
            self._note(RANDOM)

    def _on_foreign_call(self, _owner: object, args: object, *_: object, **__: object) -> None:
        if found := _MAKES_NAMES.search(str(args)):
            self._note(f"called {found[0]}")

    def _wrap_sources(self) -> None:
        by_arguments: list[tuple[Any, str, Callable[..., None]]] = [
            *((module, "open", self._on_open) for module in (builtins, io, os)),
            (subprocess.Popen, "__init__", self._on_foreign_call),
            (ctypes.CDLL, "__getitem__", self._on_foreign_call),
        ]
        entropy = ((os, "urandom"), (os, "getrandom"), (uuid, "uuid1"), (ssl, "RAND_bytes"))
        draws = set(random.__all__) - {"seed", "getstate", "Random", "SystemRandom"}
        by_result: list[tuple[Any, str, Callable[[Any], None]]] = [
            (os, "getpid", lambda _: self._note(PID)),
            (socket, "socketpair", lambda _: self._note(SOCKETS)),
            (tempfile, "mktemp", lambda _: self._note(TEMPORARY)),
            (random, "_urandom", self._on_entropy),
            *((module, name, lambda _: self._note(RANDOM)) for module, name in entropy),
            *((random, name, self._on_draw) for name in draws),
        ]
        self._undo += [observers.before(*source, reason=_REASON) for source in by_arguments]
        self._undo += [observers.after(*source, reason=_REASON) for source in by_result]

    def _wrap_seed(self) -> None:
        original = random.Random.seed

        @functools.wraps(original)
        def seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
            apply = functools.partial(original, generator, a, version)
            if self._undo and (a is not None or generator is generators.GLOBAL or _doubt(RANDOM)):
                self.generators.seed(generator, a, apply)
                self._seeding_code += [frame.f_code for frame in _frames() if a is not None and not _is_python(frame)]
            else:
                apply()

        self._undo.append(
            patches.install(random.Random, "seed", lambda _: seed, reason=_REASON, takes=("a", "version"))
        )
        self._undo.append(patches.install(random, "seed", lambda _: generators.GLOBAL.seed, reason=_REASON))


@functools.cache
def watch() -> ImportWatch:
    """Returns the observation of this process. The first call begins it, and must precede the import."""
    return ImportWatch()


def _doubt(action: str) -> str | None:
    """Describes the current call with its place in the program, or returns None if it is harmless."""
    harmless = tuple(f"{name}." for name in ("rota", *HARMLESS.get(action, ())))
    # Many Django settings compute this as a default, and all processes are meant to have the same key.
    if any(frame.f_code.co_name == "get_random_secret_key" for frame in _frames()):
        return None
    for frame in _frames():
        if f"{frame.f_globals.get('__name__')}.".startswith(harmless):
            return None
        if not _is_python(frame):
            return f"{action} ({frame.f_code.co_filename}:{frame.f_lineno})"
    return None


def _frames() -> Iterator[FrameType]:
    """Yields the callers of the observed function, up to the module that is being imported."""
    frame: FrameType | None = sys._getframe()
    while frame is not None and not frame.f_code.co_filename.startswith("<frozen importlib"):
        if frame.f_globals.get("__name__") not in (__name__, observers.__name__, own_files.__name__):
            yield frame
        frame = frame.f_back


def _is_of_program(module: ModuleType) -> bool:
    path = vars(module).get("__file__")
    return isinstance(path, str) and path.endswith(".py") and not path.startswith((_ROTA, *LIBRARIES))


def _code_of(module: ModuleType) -> CodeType | None:
    return SourceFileLoader(module.__name__, str(module.__file__)).get_code(module.__name__)


def _is_python(frame: FrameType) -> bool:
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    return package in sys.stdlib_module_names and frame.f_code.co_filename.startswith(("<", *LIBRARIES))


def _constants(code: list[CodeType | None]) -> set[object]:
    found: set[object] = set()
    pending: list[object] = [*code, *os.environ.values()]
    while pending:
        if isinstance(one := pending.pop(), CodeType | tuple):
            pending += one if isinstance(one, tuple) else one.co_consts
        elif isinstance(one, str | bytes | int | float):
            found.add(one)
            if isinstance(one, str) and one.isdecimal():
                with contextlib.suppress(ValueError):
                    found.add(int(one))
    return found
