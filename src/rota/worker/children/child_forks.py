"""The messages between a worker and its fork server, in `rota.formats.framing` format.

A server that is a new interpreter first receives `Program`, and answers with `Serving`. To ask for a child, the worker
sends the `MARK_BYTES` of its mark (`rota.io.process.trees.marks`), with the child's two sockets and its shared memory.
"""

from typing import Final

import msgspec
from msgspec import Struct

from rota.formats.framing import FrameDecoder
from rota.settings.fields import ForkMode
from rota.worker.children.child_messages import FRAME_BYTES_MAX, HookSetup
from rota.worker.children.import_paths import ModulePath

MARK_BYTES: Final = 8
CLEANUP_S: Final = 5.0
"""How long to wait for the processes that a child left behind. An unkillable one would take forever."""


class Program(Struct, frozen=True, tag=True):
    """To the server: what to import. Without `fork`, it imports nothing, and each child is a new interpreter."""

    sys_path: list[str]
    modules: tuple[ModulePath, ...]
    hooks: HookSetup
    database_name: str | None
    fork: ForkMode = True


class Serving(Struct, frozen=True, tag=True):
    """To the worker: the import has ended. `unsafe` is the reason why the server cannot fork, if there is one."""

    unsafe: str | None = None


class Forked(Struct, frozen=True, tag=True):
    """To the worker: the ID of the requested child, or the `error` that prevented it."""

    mark: int
    pid: int = 0
    error: str | None = None


class Exited(Struct, frozen=True, tag=True):
    """To the worker: a child and all its descendants are gone. A negative status is a signal."""

    mark: int
    status: int


ForkMessage = Program | Serving | Forked | Exited
_decoder: Final[msgspec.msgpack.Decoder[ForkMessage]] = msgspec.msgpack.Decoder(ForkMessage)


def fork_frames() -> FrameDecoder[ForkMessage]:
    """Returns a decoder for the stream from or to a fork server."""
    return FrameDecoder(_decoder, bytes_max=FRAME_BYTES_MAX)
