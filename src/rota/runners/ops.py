"""The argument and result types of the ops (the steps of a session).

`op.request` and `op.response` carry plain JSON objects, which this module validates. Unknown fields are ignored.
Results come from an untrusted runner and are validated as strictly as arguments. See docs/protocol/runners.md.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta

from rota.errors import ProtocolError
from rota.runners.codes import JobType, OpCode
from rota.runners.frames import PAYLOAD_BYTES_MAX
from rota.runners.messages import Count, JsonObject, OpError, Part, Text, Word

PATH_CHARACTERS_MAX: Final = 4096
BATCH_FILES_MAX: Final = 1000
"""The most files in one `publishFiles`. Their outcomes fit into one message even if all are errors."""
Path = Annotated[str, Meta(min_length=1, max_length=PATH_CHARACTERS_MAX)]
Url = Annotated[str, Meta(min_length=1, max_length=16_384)]
Digest = Annotated[str, Meta(pattern=r"^[0-9a-fA-F]{64}$(?!\n)")]
"""SHA-256 in hexadecimal; read in either case, written in lower case."""
InlineBytes = Annotated[int, Meta(ge=0, le=PAYLOAD_BYTES_MAX)]
Argv = Annotated[tuple[Annotated[str, Meta(max_length=100_000)], ...], Meta(max_length=10_000)]

_REFUSED_TEXT: Final = re.compile(r"Expected `str` (?:of length|matching).* - at `.*\.(\w+)`")
_WORKSPACE_CODES: Final = {
    "path": OpCode.INVALID_PATH,
    "outputName": OpCode.INVALID_PATH,
    "command": OpCode.EXEC_NOT_ALLOWED,
}
"""A text that is empty or too long gets the same code as any other text that these fields of a workspace op refuse."""
_DEFAULTS: Final[Mapping[str, JsonObject]] = {"exec": {"args": [], "timeoutSec": 0}, "render": {"args": []}}
"""The values of fields that are absent or null, which is how some languages write an empty list or a zero."""


class Nothing(Part, frozen=True):
    """Empty arguments or an empty result."""


class StageArgs(Part, frozen=True):
    """Arguments of `stage`: download a URL into the session."""

    url: Url
    path: Path
    max_bytes: Count
    sha256: Digest | None = None


class TransferResult(Part, frozen=True):
    """The size and SHA-256 of a transferred or written file. `resolved_path` is where symbolic links led, if any."""

    bytes: Count
    sha256: Digest
    resolved_path: Path | None = None


class FfmpegArgs(Part, frozen=True):
    """Arguments of `ffmpeg` and `ffprobe`. `argv` does not include the program name.

    `stdout_path` and `stderr_path` name session files in which the complete streams are saved.
    """

    argv: Argv
    timeout_sec: Count
    stdout_path: Path | None = None
    stderr_path: Path | None = None


class FfmpegResult(Part, frozen=True):
    """The result of `ffmpeg`.

    `stdout_bytes` and `stderr_bytes` are the sizes of the complete streams. A runner that omits them has not saved the
    streams to files.
    """

    exit_code: int
    stderr_tail: Text
    duration_ms: Count
    stdout: str | None = None
    stdout_truncated: bool | None = None
    stderr_truncated: bool | None = None
    stdout_bytes: Count | None = None
    stderr_bytes: Count | None = None


class FfprobeResult(Part, frozen=True):
    """The result of `ffprobe`. The optional fields are as in `FfmpegResult`."""

    exit_code: int
    stdout: str
    stderr_tail: Text
    stdout_truncated: bool | None = None
    stderr_truncated: bool | None = None
    stdout_bytes: Count | None = None
    stderr_bytes: Count | None = None


class ReadArgs(Part, frozen=True):
    """Arguments of `read` and `readFile`: return a file's content inline."""

    path: Path
    max_bytes: InlineBytes


class ReadResult(Part, frozen=True):
    """The result of `read`: the complete file."""

    content: str
    encoding: Word
    bytes: Count


class PublishArgs(Part, frozen=True):
    """Arguments of `publish`: upload a file with an HTTP PUT."""

    path: Path
    put_url: Url
    max_bytes: Count
    content_type: Word


class PublishFilesArgs(Part, frozen=True):
    """Arguments of `publishFiles`: upload several files in parallel."""

    files: Annotated[tuple[PublishArgs, ...], Meta(min_length=1, max_length=BATCH_FILES_MAX)]


class FileOutcome(Part, frozen=True):
    """The outcome of one file of `publishFiles`. It is empty if the upload was not started."""

    result: TransferResult | None = None
    error: OpError | None = None


class PublishFilesResult(Part, frozen=True):
    """The result of `publishFiles`: one outcome for each file, in the same order."""

    files: tuple[FileOutcome, ...]


class PathArgs(Part, frozen=True):
    """Arguments of `stat` and `deletePath`."""

    path: Path


class StatResult(Part, frozen=True):
    """The result of `stat`."""

    exists: bool
    bytes: Count


class WriteFileArgs(Part, frozen=True):
    """Arguments of `writeFile`."""

    path: Path
    content: str
    encoding: Word


class ReadFileResult(Part, frozen=True):
    """The result of `readFile`: always the complete file."""

    content: str
    encoding: Word
    bytes: Count
    truncated: bool


class ListFilesArgs(Part, frozen=True):
    """Arguments of `listFiles`. No path, an empty path and `.` all name the session's own folder."""

    path: Annotated[str, Meta(max_length=PATH_CHARACTERS_MAX)] | None = None
    depth: Count | None = None


class Entry(Part, frozen=True):
    """One entry of a folder. `kind` is `file`, `dir`, `symlink` or `other`."""

    path: Path
    kind: Word
    bytes: Count


class ListFilesResult(Part, frozen=True):
    """The result of `listFiles`."""

    entries: tuple[Entry, ...]


class DeletePathResult(Part, frozen=True):
    """The result of `deletePath`. `deleted` is false if the path did not exist."""

    deleted: bool
    resolved_path: Path | None = None


class ExecArgs(Part, frozen=True):
    """Arguments of `exec`: run a command from the allowlist."""

    command: Word
    args: Argv
    timeout_sec: Count


class ExecResult(Part, frozen=True):
    """The result of `exec`. `limit` names a container limit that was reached.

    `truncated` says that part of either stream is missing. If a runner does not say which, both count as truncated.
    `changed` says whether `saveChanges` has anything to report. A runner without that op omits it.
    """

    exit_code: int
    stdout: str
    stderr: str
    duration_ms: Count
    stdout_truncated: bool = False
    stderr_truncated: bool = False
    limit: Word | None = None
    truncated: bool | None = None
    changed: bool | None = None

    def __post_init__(self) -> None:
        if self.truncated and not (self.stdout_truncated or self.stderr_truncated):
            msgspec.structs.force_setattr(self, "stdout_truncated", True)
            msgspec.structs.force_setattr(self, "stderr_truncated", True)


class StatusResult(Part, frozen=True):
    """The result of `status`: the state of a workspace."""

    workspace_ready: bool
    disk_used_bytes: Count
    open_processes: Count


class RenderArgs(Part, frozen=True):
    """Arguments of `render`: render a composition and upload it with an HTTP PUT.

    `content_type` is the header of the PUT. Without it, the runner derives the header from `output_name`.
    """

    composition_id: Word
    args: Argv
    put_url: Url
    output_name: Path
    content_type: Word | None = None


class RenderResult(Part, frozen=True):
    """The result of `render`."""

    bytes: Count
    sha256: Digest
    duration_ms: Count


class ManifestEntry(Part, frozen=True):
    """One file to restore into a workspace."""

    path: Path
    sha256: Digest
    url: Url


class HydrateArgs(Part, frozen=True):
    """Arguments of `hydrate`: restore a workspace from a list of files."""

    manifest: tuple[ManifestEntry, ...]


class HydrateResult(Part, frozen=True):
    """The result of `hydrate`: how many files were downloaded, and how many already existed."""

    restored: Count
    skipped: Count


class SaveChangesArgs(Part, frozen=True):
    """Arguments of `saveChanges`: upload an archive of what the preceding `exec` or `render` changed.

    The runner uploads the part of the archive that starts at `offset`, and `max_bytes` limits only that part.
    """

    put_url: Url
    max_bytes: Count
    offset: Count
    omit_output: bool = False


class SaveChangesResult(Part, frozen=True):
    """The result of `saveChanges`: no archive if nothing changed. `omitted` is the render whose content it lacks.

    `archive` describes the uploaded part, and `total_bytes` is the size of the whole.
    """

    archive: TransferResult | None = None
    omitted: Path | None = None
    total_bytes: Count = 0


class ApplyChangesArgs(Part, frozen=True):
    """Arguments of `applyChanges`: download an archive of `saveChanges`, and repeat its changes."""

    url: Url
    sha256: Digest


class ApplyChangesResult(Part, frozen=True):
    """The result of `applyChanges`: how many files were written."""

    restored: Count


@dataclass(frozen=True, slots=True)
class Op:
    """The argument and result types of one op."""

    args: type[Part]
    result: type[Part]


MEDIA_OPS: Final[Mapping[str, Op]] = frozendict(
    {
        "stage": Op(StageArgs, TransferResult),
        "ffmpeg": Op(FfmpegArgs, FfmpegResult),
        "ffprobe": Op(FfmpegArgs, FfprobeResult),
        "read": Op(ReadArgs, ReadResult),
        "publish": Op(PublishArgs, TransferResult),
        "publishFiles": Op(PublishFilesArgs, PublishFilesResult),
        "stat": Op(PathArgs, StatResult),
        "listFiles": Op(ListFilesArgs, ListFilesResult),
        "writeFile": Op(WriteFileArgs, TransferResult),
        "close": Op(Nothing, Nothing),
    }
)
WORKSPACE_OPS: Final[Mapping[str, Op]] = frozendict(
    {
        "writeFile": Op(WriteFileArgs, TransferResult),
        "readFile": Op(ReadArgs, ReadFileResult),
        "listFiles": Op(ListFilesArgs, ListFilesResult),
        "deletePath": Op(PathArgs, DeletePathResult),
        "exec": Op(ExecArgs, ExecResult),
        "status": Op(Nothing, StatusResult),
        "stage": Op(StageArgs, TransferResult),
        "publish": Op(PublishArgs, TransferResult),
        "publishFiles": Op(PublishFilesArgs, PublishFilesResult),
        "render": Op(RenderArgs, RenderResult),
        "hydrate": Op(HydrateArgs, HydrateResult),
        "saveChanges": Op(SaveChangesArgs, SaveChangesResult),
        "applyChanges": Op(ApplyChangesArgs, ApplyChangesResult),
        "close": Op(Nothing, Nothing),
    }
)
OPS: Final[Mapping[str, Mapping[str, Op]]] = frozendict(
    {JobType.COMPILE: MEDIA_OPS, JobType.EXTRACT: MEDIA_OPS, JobType.REMOTION: WORKSPACE_OPS}
)
"""The ops of each job type. An op of another job type counts as unknown."""


def args_of(job_type: str, op: str, args: JsonObject) -> Part:
    """Validates an op's arguments and returns them as `OPS[job_type][op].args`.

    Raises:
        ProtocolError: The job type has no such op (`unsupported_op`), or the arguments are invalid (`invalid_args`;
            in a workspace also `invalid_path` or `exec_not_allowed`).
    """
    known = OPS.get(job_type, {}).get(op)
    if known is None:
        offered = ", ".join(OPS.get(job_type, {})) or "none"
        raise ProtocolError(
            f"A {job_type[:60]} session has no op {op[:60]!r}, only: {offered}.", code=OpCode.UNSUPPORTED_OP
        )
    defaults = {name: value for name, value in _DEFAULTS.get(op, {}).items() if args.get(name) is None}
    try:
        return msgspec.convert({**args, **defaults} if defaults else args, known.args)
    except msgspec.ValidationError as error:
        refused = _REFUSED_TEXT.fullmatch(str(error)) if job_type == JobType.REMOTION else None
        code = _WORKSPACE_CODES.get(refused[1] if refused else "", OpCode.INVALID_ARGS)
        raise ProtocolError(f"The arguments of {op} are invalid: {error}.", code=code) from None


def result_of(job_type: str, op: str, result: JsonObject) -> Part:
    """Validates an op's result and returns it as `OPS[job_type][op].result`. The op must be known.

    Raises:
        ProtocolError: The result is invalid (`invalid_result`).
    """
    try:
        return msgspec.convert(result, OPS[job_type][op].result)
    except msgspec.ValidationError as error:
        raise ProtocolError(
            f"The runner's result of {op} is invalid: {error}. Do not use any part of it.", code="invalid_result"
        ) from None


def plain(part: Part) -> JsonObject:
    """Converts arguments or a result to a JSON object."""
    builtins: Any = msgspec.to_builtins(part)
    return dict(builtins)
