"""Starts the fork server: a process that has imported the program, and from which a worker's children are forked.

`rota worker` forks it from the worker process, which costs no import. Otherwise it is a new interpreter. `fork_loop` is
its work, and `fork_client` the worker's side.
"""

import contextlib
import os
import signal
import socket
from collections.abc import Iterable
from functools import partial

from rota.formats.framing import encode_frame
from rota.io.process import exit_hooks
from rota.io.process.cleanup import flush
from rota.io.process.forks import forking, import_watch
from rota.io.process.forks.fork_safety import why_never, why_unsafe
from rota.io.process.system import signals
from rota.io.process.system.prctl import become_subreaper, set_parent_death_signal
from rota.io.process.trees.tree import kill_tree
from rota.settings.fields import ForkMode
from rota.worker.children.child_forks import ForkMessage, Program, Serving, fork_frames
from rota.worker.children.child_messages import READ_BYTES
from rota.worker.completions import transitions
from rota.worker.io.children import child_loader
from rota.worker.io.children.fork_client import ServerProcess, prepare, take_prepared
from rota.worker.io.children.fork_loop import ForkLoop, then_exit


def start(mode: ForkMode, *, close: Iterable[int] = ()) -> None:
    """Forks the fork server from this process if that is safe, for the next worker that runs here.

    Call it after importing the program, and before starting an event loop or a thread.

    Args:
        mode: The setting `fork`.
        close: The file descriptors that the server must not keep open.
    """
    if (unsafe := why_unsafe(mode)) is not None:
        prepare(unsafe)
        return
    worker = os.getpid()
    ours, theirs = socket.socketpair()
    with theirs:
        try:
            pid = forking.fork()
        except OSError:  # The worker starts a server when it needs one.
            ours.close()
            return
        if pid == 0:
            with then_exit():
                os.setsid()
                for fd in (ours.detach(), *close):
                    os.close(fd)
                with open(os.devnull, "rb") as empty:
                    os.dup2(empty.fileno(), 0)
                ForkLoop(theirs, worker=worker, fresh=False).run()
    prepare(ServerProcess(pid, ours, partial(os.waitpid, pid, 0)))


def stop_if_unused() -> None:
    """Kills the server of `start` unless a worker has taken it. The supervisor would report it as an orphan."""
    if isinstance(server := take_prepared(), ServerProcess):
        kill_tree(server.pid)
        server.control.close()
        with contextlib.suppress(ChildProcessError):
            server.reap()


def main(control_fd: int, worker: int) -> None:
    """Runs a fork server in a new interpreter."""
    signals.ignore_stop_signals()
    set_parent_death_signal(signal.SIGKILL, parent=worker, exit_status=0)
    become_subreaper()
    flush.use_line_buffering()
    control, frames = socket.socket(fileno=control_fd), fork_frames()
    control.set_inheritable(False)
    control.setblocking(True)
    received: list[ForkMessage] = []
    while not received:
        if not (data := control.recv(READ_BYTES)):
            return
        received = frames.feed(data)
    (program,) = received
    assert isinstance(program, Program), "the worker first names the program"
    unsafe = (why_never(program.fork) or _import(program) or why_unsafe(program.fork)) if program.fork else None
    with then_exit(), contextlib.suppress(ConnectionError):
        control.sendall(encode_frame(Serving(unsafe)))
        ForkLoop(control, worker=worker, fresh=not program.fork).run()
        exit_hooks.exit_after_import()


def _import(program: Program) -> str | None:
    import_watch.watch()
    try:
        child_loader.import_program(program)
    except BaseException as error:
        # Each child repeats the import that its job needs, and reports the error with that job.
        return f"importing the program raised {transitions.describe_error(error)}"
    return None
