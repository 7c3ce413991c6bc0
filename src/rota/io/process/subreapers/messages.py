"""The messages between a subreaper and its exec server or runner, in `rota.formats.framing` format.

A subreaper runs one command at a time, so the messages need no ids.

A command with its own streams gets them as file descriptors that are sent along with `RunCommand`. Any other command
has an empty stdin, and the subreaper holds its output at first, so that a short command costs one message each way.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import Struct

from rota.formats.framing import FrameDecoder, encode_frame

FRAME_BYTES_MAX: Final = 1024 * 1024
"""The limits on a command's arguments and environment are well below this."""

# Only bytes can carry a file name that is not valid UTF-8. msgspec rejects `str | bytes`, but decodes both as Any.
if TYPE_CHECKING:
    OsString = str | bytes
else:
    OsString = Any


class RunCommand(Struct, frozen=True, tag=True):
    """To the subreaper: start this command.

    Attributes:
        argv: The program and its arguments.
        env: The command's whole environment.
        folder: Its working directory.
        descriptors: How many file descriptors are sent along: 3 for stdin, stdout and stderr, 4 with a third output, or
            0 to use the subreaper's own pipes. Fewer arrive if the subreaper has too many open files.
        data_bytes_max: The RLIMIT_DATA of each of the command's processes, or 0 for no limit.
    """

    argv: tuple[OsString, ...]
    env: dict[str, str]
    folder: OsString
    descriptors: int = 0
    data_bytes_max: int = 0


class StopCommand(Struct, frozen=True, tag=True):
    """To the subreaper: send SIGTERM to all processes of the command, or SIGKILL if `now` is true."""

    now: bool


class Ready(Struct, frozen=True, tag=True):
    """From the subreaper: it has started and can accept a command."""

    pid: int


class Outputs(Struct, frozen=True, tag=True):
    """From the subreaper: the command's output so far. The pipes to read the rest from are sent along."""

    stdout: bytes = b""
    stderr: bytes = b""


class CommandExited(Struct, frozen=True, tag=True):
    """From the subreaper: the command and all its descendants have exited.

    Attributes:
        status: The wait(2) status, or None if the command could not be started.
        peak_memory_bytes: The peak of its largest process. It is 0 if that did not exceed the subreaper's own peak,
            which the kernel includes in the figure.
        error: Why the command could not be started.
        stdout: Its whole standard output, unless it had its own streams or `Outputs` was sent.
        stderr: Its whole standard error, likewise.
    """

    status: int | None
    peak_memory_bytes: int = 0
    error: str | None = None
    stdout: bytes = b""
    stderr: bytes = b""


Message = RunCommand | StopCommand | Ready | Outputs | CommandExited

_decoder: Final[msgspec.msgpack.Decoder[Message]] = msgspec.msgpack.Decoder(Message)

frame: Final[Callable[[Message], bytes]] = encode_frame


class Frames(FrameDecoder[Message]):
    """Decodes the stream of messages from or to a subreaper."""

    def __init__(self) -> None:
        super().__init__(_decoder, bytes_max=FRAME_BYTES_MAX)
