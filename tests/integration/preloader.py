"""The preloaded process of `loaded.py`: `python preloader.py SOCKET MODULE...`.

It imports the modules, and forks a program for each request on the socket. It exits when the socket closes, and so even
if the tests are killed.
"""

import atexit
import builtins
import gc
import importlib
import inspect
import json
import os
import runpy
import socket
import sys
import threading
import types
from collections.abc import Callable

ENTRIES = {"rota.cli.main": "main", "tests.faults.rota_program": "run"}
"""The modules that are the `rota` command, and their entry functions."""
REQUEST_BYTES_MAX = 100_000


def _load(modules: list[str]) -> None:
    gc.disable()
    for name in modules:
        try:
            importlib.import_module(name)
        except ModuleNotFoundError as error:
            # An earlier release lacks some of them.
            if not f"{name}.".startswith(f"{error.name}."):
                raise
    for name in [name for name in sys.modules if name.startswith("rota.cli.") and name in modules]:
        inspect.getmembers(sys.modules[name])  # This loads the command's lazy imports.
    gc.freeze()
    gc.enable()


def _serve(requests: socket.socket) -> list[str]:
    """Returns only in a fork, with the interpreter's arguments."""
    requests.send(b"loaded")
    while True:
        request, streams, _, _ = socket.recv_fds(requests, REQUEST_BYTES_MAX, 3)
        if not request:
            os._exit(0)
        if not (intermediate := os.fork()):
            break
        for stream in streams:
            os.close(stream)
        os.waitpid(intermediate, 0)
    # The intermediate process exits, so that the test process adopts its child.
    intermediate = os.getpid()
    if os.fork():
        os._exit(0)
    while os.getppid() == intermediate:
        os.sched_yield()
    args, folder, environ, umask = json.loads(request)
    try:
        os.setsid()
        for number, stream in enumerate(streams):
            os.dup2(stream, number)
            os.close(stream)
        os.umask(umask)
        os.chdir(folder)
        os.environ.update(environ)
    finally:
        requests.send(str(os.getpid()).encode())
        requests.close()
    return args


def _run_command(entry: Callable[[], None]) -> None:
    """Exits as the interpreter does, but without freeing the modules, for which a fork would copy all its memory."""
    try:
        entry()
    except SystemExit as end:
        if not isinstance(end.code, int):
            raise
        threading._shutdown()
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(end.code)


def _interpret(args: list[str]) -> None:
    """Does what `python ARGS` does."""
    main = sys.modules["__main__"] = types.ModuleType("__main__")
    main.__builtins__ = builtins
    sys.orig_argv[1:] = args
    if args[0] == "-P":
        del args[0]
    else:
        sys.path.insert(0, {"-c": "", "-m": os.getcwd()}.get(args[0], os.path.dirname(os.path.realpath(args[0]))))
    match args:
        case ["-m", module, *rest] if module in ENTRIES:
            sys.argv = [os.path.join(os.path.dirname(sys.executable), "rota"), *rest]
            main.__file__ = sys.modules[module].__file__
            _run_command(getattr(sys.modules[module], ENTRIES[module]))
        case ["-m", module, *rest]:
            sys.argv = ["-m", *rest]
            runpy._run_module_as_main(module)
        case ["-c", code, *rest]:
            sys.argv = ["-c", *rest]
            exec(compile(code, "<string>", "exec"), vars(main))
        case _:
            sys.argv = args
            main.__file__ = os.path.abspath(args[0])
            with open(main.__file__, "rb") as script:
                code = compile(script.read(), main.__file__, "exec")
            exec(code, vars(main))


if __name__ == "__main__":
    _load(sys.argv[2:])
    _interpret(_serve(socket.socket(fileno=int(sys.argv[1]))))
