"""`rota exec` runs a declared command on an exec server, streaming its input and output like a local command."""

import contextlib
import os
import stat
import sys
from collections.abc import Awaitable, Callable
from functools import cache
from pathlib import Path
from typing import Annotated, BinaryIO, Final
lazy import asyncio

from rota.cli.options import duration_option, read_settings
from rota.cli.parameters import Argument, Option
from rota.errors import ExecFailed, ExecStopped, NoSlot, RotaError, SettingsError
from rota.formats.durations import span
from rota.formats.text import visible
from rota.interfaces.commands import Call, QueuePosition, Receipt, Run, Stdin
from rota.io import terminal
from rota.io.native import signals, streams
from rota.io.process.cleanup import flush
from rota.slots.client.io.pending_file import PendingFile
from rota.slots.messages import STDOUT_PREFIX_BYTES_MAX
lazy from rota.cli.runtime import run as run_loop
lazy from rota.cli.slots.unclaimed import UnclaimedCounter
lazy from rota.io.logs import log
lazy from rota.settings import Settings
lazy from rota.slots.client.io.call import ExecRun
lazy from rota.slots.client.io.client import SlotClient
lazy from rota.slots.client.io.from_settings import client_of

NO_SLOT_STATUS: Final = 75
"""The exit status for "try again later" (`EX_TEMPFAIL` in sysexits.h)."""
SIGNAL_STATUS_BASE: Final = 128
"""Shells report a command killed by a signal as this number plus the signal number."""
BROKEN_PIPE_STATUS: Final = SIGNAL_STATUS_BASE + 13
"""The exit status of a filter killed by SIGPIPE because its reader exited, as in `| head`."""
POLL_S: Final = 1.0
"""How often the queue position is refreshed. It is only queried when stderr is a terminal."""
POLLS_BEFORE_WARNING: Final = 5
"""Without a terminal, a warning is printed after this many polls in which no server could run the command."""
READ_BYTES: Final = 256 * 1024
STDOUT_NAMES: Final = ("-", "/dev/stdout", "/dev/fd/1")
"""Output paths that mean standard output. Resolving them would replace the file that it is redirected to."""


def exec_command(  # noqa: PLR0917 - the options of a command
    service: Annotated[str, Argument(help="The service (declared command) to run.", metavar="SERVICE")],
    args: Annotated[
        list[str] | None,
        Argument(
            help="The service's arguments. Without -i, a last argument that names a local file is the input.",
            metavar="ARGS…",
        ),
    ] = None,
    source: Annotated[
        str | None, Option("-i", "--input", help="The input file, or - for standard input.", metavar="FILE")
    ] = None,
    target: Annotated[
        Path | None, Option("-o", "--output", help="The output file, written only on success.", metavar="FILE")
    ] = None,
    priority: Annotated[int, Option("--priority", help="Higher priorities get a slot first.", metavar="N")] = 0,
    timeout_s: Annotated[
        float | None, duration_option("--timeout", help="The command's time limit: seconds, or 30s, 5m.")
    ] = None,
    wait_s: Annotated[
        float | None, duration_option("--wait", help="How long to wait for a slot: seconds, or 30s, 5m.")
    ] = None,
    env: Annotated[
        list[str] | None, Option("--env", help="Set a variable that the service accepts.", metavar="NAME=VALUE")
    ] = None,
    exec_addresses: Annotated[
        str | None,
        Option("--exec-addresses", help="The exec servers; defaults to ROTA_EXEC_ADDRESSES.", metavar="HOST:PORT,…"),
    ] = None,
    files_in: Annotated[
        list[str] | None, Option("--file-in", help="Send one of the service's input files.", metavar="NAME=FILE")
    ] = None,
    files_out: Annotated[
        list[str] | None,
        Option("--file-out", help="Receive one of the service's output files or folders.", metavar="NAME=FILE"),
    ] = None,
) -> None:
    """Run a declared command on an exec server: `cat in.wav | rota exec transcribe > out.txt`.

    Prints the command's stderr when it ends, and exits with its status, or with 0 if the service declares that status
    a success. On a terminal, shows the queue position while waiting for a slot. Ctrl-C cancels the command.
    """
    settings = read_settings(exec_addresses=exec_addresses)
    log.setup_as(settings.log_format, "error")
    arguments = list(args or ())
    if source is None and arguments and _names_a_file(arguments[-1]):
        source = arguments.pop()
    count_unclaimed = _unclaimed_counter(settings)
    call = Call(
        service,
        arguments,
        stdin=_input(source),
        env=_variables(env or []),
        priority=priority,
        timeout_s=timeout_s,
        wait_s=wait_s,
        check=False,
        unclaimed=lambda: count_unclaimed(call),
        inputs=_files("--file-in", files_in or []),
        outputs=_files("--file-out", files_out or []),
    )
    status = run_loop(_exec(client_of(settings), call, _target(target)))
    flush.flush()
    # A normal exit would wait for the thread that reads the input, which may block forever.
    os._exit(status)


def _names_a_file(word: str) -> bool:
    try:
        return Path(word).is_file()
    except OSError:
        # The argument is too long for a file name, or is a path on the exec server that is not accessible here.
        return False


def _variables(given: list[str]) -> dict[str, str]:
    for text in given:
        if "=" not in text.lstrip("="):
            raise SettingsError(f"Invalid --env {text!r}: use NAME=VALUE.")
    return dict(text.split("=", 1) for text in given)


def _files(option: str, given: list[str]) -> dict[str, Path]:
    files = {}
    for text in given:
        name, _, path = text.partition("=")
        if not name or not path:
            raise SettingsError(f"Invalid {option} {text!r}: use NAME=FILE, with a name that the service declares.")
        if path in STDOUT_NAMES:
            raise SettingsError(
                f"Invalid {option} {text!r}: name a file. A service's only input or output file uses the standard "
                f"stream if you omit {option}."
            )
        if name in files:
            raise SettingsError(f"{option} names {name!r} twice.")
        files[name] = Path(path)
    return files


def _input(source: str | None) -> Stdin | None:
    if source is not None and source != "-":
        path = Path(source)
        if not path.is_file():
            problem = "is not a regular file: pipe it to standard input" if path.exists() else "does not exist"
            raise SettingsError(f"The input {source!r} {problem}.")
        return path
    status = os.fstat(0)
    # On Windows, a pipe has the same inode as the null device.
    is_null = stat.S_ISCHR(status.st_mode) and os.path.samestat(status, os.stat(os.devnull))
    if source is None and (sys.stdin.isatty() or is_null):
        return None
    is_pipe = stat.S_ISFIFO(status.st_mode) or stat.S_ISSOCK(status.st_mode)
    return streams.read_pipe(sys.stdin, READ_BYTES) if is_pipe else sys.stdin.buffer


def _target(path: Path | None) -> Path | None:
    """Validates the output path before the command runs, and returns the file to write."""
    if path is None or str(path) in STDOUT_NAMES:
        return None
    if path.is_dir():
        raise SettingsError(f"The output {str(path)!r} is a folder: name a file.")
    if not path.parent.is_dir():
        raise SettingsError(f"There is no folder {str(path.parent)!r} for the output: create it first.")
    # Write through a symlink, as any program would. A pipe or device is used under the given name.
    return path if _is_special(path) else path.resolve()


def _is_special(path: Path) -> bool:
    """Returns whether the path is a pipe or device, which cannot be replaced by renaming a file over it."""
    return path.exists() and not path.is_file()


def _unclaimed_counter(settings: Settings) -> Callable[[Call], Awaitable[int]]:
    """Returns a function that counts the unclaimed jobs with a higher priority than a call."""

    @cache
    def loaded() -> UnclaimedCounter:
        # Imported lazily: most calls get a slot immediately and never need the database.
        return UnclaimedCounter(settings)

    return lambda call: loaded().count(call)


class _Cancellation:
    """Records that this process cancelled the command, and the exit status to use. The first cause wins."""

    def __init__(self, run: ExecRun) -> None:
        self._run = run
        self.status: int | None = None
        self.temp_file: PendingFile | None = None
        """The temporary output file, which must be removed on a forced exit."""

    def cancel(self, status: int) -> None:
        """Cancels the command and records the exit status."""
        if self.status is None:
            self.status = status
            self._run.cancel()

    def on_signal(self, number: int) -> None:
        """Cancels the command on the first signal. A second one exits without waiting for the exec server."""
        if self.status is not None:
            if self.temp_file is not None:
                self.temp_file.discard()
            self._run.discard_files()
            os._exit(self.status)
        self.cancel(SIGNAL_STATUS_BASE + number)


async def _exec(client: SlotClient, call: Call, target: Path | None) -> int:
    cancellation: _Cancellation | None = None
    try:
        async with client.exec(call) as run:
            cancellation = _Cancellation(run)
            signals.on_stop_signals(cancellation.on_signal)
            watching = asyncio.create_task(_show_wait(client, call.service, run))
            try:
                await _copy(run, target, cancellation)
            except BrokenPipeError:
                terminal.discard()
                cancellation.cancel(BROKEN_PIPE_STATUS)
            finally:
                watching.cancel()
                await asyncio.wait([watching])
        if cancellation.status is not None:
            return cancellation.status
        return _report(call, run.receipt, stdout_discarded=target is not None and not _is_special(target))
    except RotaError as error:
        if cancellation is not None and cancellation.status is not None:
            return cancellation.status
        if isinstance(error, ExecFailed):
            _print_stderr(error.receipt)
            return _fail(str(error).partition(" stderr: ")[0], _failure_status(error.receipt))
        return _fail(str(error), NO_SLOT_STATUS if isinstance(error, NoSlot | ExecStopped) else 1)
    finally:
        await client.stop()


async def _copy(run: ExecRun, target: Path | None, cancellation: _Cancellation) -> None:
    """Copies the command's output to its destination. A regular file appears only if the command succeeds.

    Raises:
        BrokenPipeError: The reader of the output has exited.
    """
    if target is None:
        await _stream(run, sys.stdout.buffer)
        return
    if _is_special(target):
        with await asyncio.to_thread(target.open, "wb") as stream:
            await _stream(run, stream)
        return
    file = cancellation.temp_file = PendingFile(target)
    try:
        async for chunk in run.stdout:
            await asyncio.to_thread(file.write, chunk)
        if run.receipt.ok:
            file.commit()
    finally:
        file.discard()


async def _stream(run: ExecRun, stream: BinaryIO) -> None:
    async for chunk in run.stdout:
        try:
            await asyncio.to_thread(_write, stream, chunk)
        except OSError:
            # The failure of a command that has already ended is the one to report.
            if not run.has_failed:
                raise


def _write(stream: BinaryIO, chunk: bytes) -> None:
    stream.write(chunk)
    stream.flush()


async def _show_wait(client: SlotClient, service: str, run: Run) -> None:
    """Reports on the wait for a slot.

    On a terminal, this updates one status line. Otherwise it prints one warning if no server can run the command,
    because a typo would only be reported when the wait times out.
    """
    is_terminal = sys.stderr.isatty()
    polls = 0
    try:
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(POLL_S):
                    await run.started()
                    return
            polls += 1
            unavailable_reason = client.unavailable_reason(service)
            if is_terminal:
                position = None if unavailable_reason is not None else await run.position()
                _show_status(
                    f"waiting: {unavailable_reason or 'for a slot'}"
                    if position is None
                    else describe_position(position)
                )
            elif unavailable_reason is not None and polls == POLLS_BEFORE_WARNING:
                _print_error(f"rota: waiting: {unavailable_reason}.")
    except RotaError:
        return
    finally:
        if is_terminal:
            _show_status("")


def describe_position(position: QueuePosition) -> str:
    """Formats a queue position: `number 3 in the queue, 2 running; starts in 40 s to 3 min`."""
    text = f"number {position.ahead + 1:,} in the queue"
    if position.unclaimed:
        text += f" ({position.unclaimed:,} unclaimed job{'s' if position.unclaimed > 1 else ''} before it)"
    if position.running:
        text += f", {position.running} running"
    if position.eta_low_s is None or position.eta_high_s is None:
        return f"{text}; no estimate yet"
    return f"{text}; starts in {span(position.eta_low_s, position.eta_high_s)}"


def _show_status(text: str) -> None:
    """Overwrites the status line. The text is truncated, because a wrapped line could not be overwritten."""
    width = os.get_terminal_size(sys.stderr.fileno()).columns or 80
    sys.stderr.write(f"\r\x1b[K{visible(text)[: width - 1]}")
    sys.stderr.flush()


def _report(call: Call, receipt: Receipt, *, stdout_discarded: bool) -> int:
    """Prints the stderr of a command that has ended, and the cause of a failure. Returns the exit status."""
    if not receipt.ok and stdout_discarded and receipt.stdout_prefix and receipt.bytes_out <= STDOUT_PREFIX_BYTES_MAX:
        # The short output of a failed command is usually an error message. A write error is ignored, because the
        # command's failure is what gets reported.
        with contextlib.suppress(OSError):
            _write(sys.stdout.buffer, receipt.stdout_prefix.encode())
    _print_stderr(receipt)
    if receipt.ok:
        return 0
    if receipt.ended_by != "exit" or receipt.error is not None:
        _print_error(f"rota: {call.service}: {receipt.error or f'it ended by {receipt.ended_by}'}")
    return _failure_status(receipt)


def _failure_status(receipt: Receipt) -> int:
    if receipt.ended_by != "exit":
        return NO_SLOT_STATUS if receipt.retryable and receipt.ended_by in ("stopped", "refused") else 1
    if (number := signals.number_of(receipt.signal or "")) is not None:
        return SIGNAL_STATUS_BASE + number
    # If a command succeeded but its output is missing, its status would read as a success.
    return 1 if receipt.ok or receipt.error is not None else receipt.exit or 1


def _print_stderr(receipt: Receipt) -> None:
    for line in (receipt.stderr or receipt.stderr_line or "").splitlines():
        _print_error(line.expandtabs())
    if receipt.stderr_truncated:
        _print_error("rota: The middle of stderr was cut. Raise the service's stderr_max to get more of it.")


def _fail(message: str, status: int) -> int:
    _print_error(f"rota: {message}")
    return status


def _print_error(line: str) -> None:
    with contextlib.suppress(OSError):  # Even if stderr is closed, the exit status must be returned.
        # The line may come from the command, which must not be able to send control sequences to this terminal.
        sys.stderr.write(visible(line) + "\n")
