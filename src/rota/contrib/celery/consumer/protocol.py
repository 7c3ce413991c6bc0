"""The messages between Celery's worker and its sidecar. A *tag* is the secret name of one delivery of a job."""

from collections.abc import Sequence
from typing import Any, Final

from msgspec import Struct, msgpack

from rota.formats.framing import FrameDecoder
from rota.worker.children.child_messages import RunEnded

ALLOWED: Final = b"y"
REFUSED: Final = b"n"
REQUEST_BYTES_MAX: Final = 2**20
"""The size of a `Start` or a `Fetch`. It has room for the tags of the largest prefetch window."""


class Setup(Struct, tag=True):
    """The worker's first message. `exchange` is that of its commands, and `address` the socket for `Start`."""

    pickled_settings: bytes
    node: str
    exchange: str | None
    address: str
    secret: bytes
    ignored_settings: list[str] = []
    """Rota's settings that do not apply to this worker."""


class Consume(Struct, tag=True):
    """What the worker takes from now on: up to `window` jobs at once. `roles` has the default queue of each task."""

    queues: list[str]
    roles: dict[str, str]
    window: int
    concurrency: int
    is_green: bool
    ordered: bool
    start_once: frozenset[str]
    """The tasks without `acks_late` that go straight to the pool."""
    signatures: dict[str, str] = {}
    """The parameters of each task, as JSON."""


class Drain(Struct, tag=True):
    """The worker has dropped its prefetched tasks, and takes no more before the next `Consume`."""


class Signalled(Struct, tag=True):
    """A signal has begun the worker's shutdown."""


class Close(Struct, tag=True):
    """The worker has shut down, and none of its tasks is running."""


class Publish(Struct, tag=True):
    """An event or a reply, for publish.sql."""

    exchange: str | None
    key: str
    envelope: str


class Ended(Struct, tag=True, omit_defaults=True):
    """What Celery's worker has observed of a delivery with which it is done. `ending.decide` interprets it.

    Attributes:
        started: False if the task is known not to have been called.
        handled: The pool's function has returned, or Celery has settled the message without the pool.
        succeeded: Celery's tracer has reported a success, whose JSON is `result`.
        error: What the task has raised, its timeout, or a lost process that Celery has announced.
        internal_error: An error outside the task, even after its success.
        lost: Its process, thread or greenlet has exited.
        requeue: If the message was rejected, whether to deliver it again.
        revoked: Celery has announced a revocation.
    """

    tag: str = ""
    started: bool = True
    handled: bool = False
    succeeded: bool = False
    result: str | None = None
    error: RunEnded | None = None
    internal_error: RunEnded | None = None
    lost: RunEnded | None = None
    requeue: bool | None = None
    revoked: bool = False


class Start(Struct, tag=True):
    """A pool process asks whether it may call a task. The reply is `ALLOWED` or `REFUSED`."""

    tags: list[str]
    once: bool
    pid: int


class Fetch(Struct, tag=True):
    """A process of the worker asks for the rows of a file in `sql/`, with the secret of `Setup`."""

    secret: bytes
    name: str
    args: Sequence[Any]


class Storing(Struct, tag=True):
    """A pool process reports that a task has returned, and that its result is being stored. There is no reply."""

    tag: str


class Deliver(Struct, tag=True):
    """A claimed job."""

    tag: str
    kind: str
    task_id: str
    queue: str
    payload: str
    tries: int
    revoked: bool
    interrupted: bool


class Ready(Struct, tag=True):
    """Commands reach the worker from now on."""


class Command(Struct, tag=True):
    """A remote control command."""

    envelope: str


class Stop(Struct, tag=True):
    """A job was cancelled or has lost its lease."""

    tag: str


class Log(Struct, tag=True):
    """A record of the sidecar's log."""

    name: str
    level: int
    text: str


_DECODER: Final = msgpack.Decoder(
    Setup
    | Consume
    | Drain
    | Signalled
    | Close
    | Publish
    | Ended
    | Start
    | Fetch
    | Storing
    | Deliver
    | Ready
    | Command
    | Stop
    | Log
)


def decoder(bytes_max: int = 2**30) -> FrameDecoder[Any]:
    """Returns the decoder for one socket."""
    return FrameDecoder(_DECODER, bytes_max=bytes_max)
