"""Builds and validates the arguments of workspace ops, before anything is sent or journalled."""

import base64
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from rota.errors import OpFailed, ProtocolError
from rota.runners import ops
from rota.runners.codes import JobType, OpCode
from rota.runners.failures import OpFailure
from rota.runners.frames import PAYLOAD_BYTES_MAX
from rota.runners.journal.entries import Entry
from rota.runners.messages import Part
from rota.runners.workspaces.paths import workspace_path

INLINE_BYTES_MAX: Final = (PAYLOAD_BYTES_MAX - 16_384) // 4 * 3
"""The largest content that fits into one message in base64, beside the longest path."""
BATCH_FILES_MAX: Final = 200
"""The most files in one `hydrate`. They fit into one message even with the longest paths and URLs of 16 KiB."""
BATCH_BYTES_MAX: Final = 64 * 1024 * 1024
"""The most content in one `hydrate`. At 1 Mbit/s, the last download starts before its URL expires after 15 minutes."""


def canonical(path: str) -> str:
    """Returns the form of a path that the journal stores. Raises `OpFailed` (`invalid_path`) as a runner would."""
    if not isinstance(path, str):
        raise TypeError(f"A path in a workspace must be a str, not {type(path).__name__}.")
    try:
        return workspace_path(path)
    except OpFailure as failure:
        raise _refused(OpCode.INVALID_PATH, str(failure)) from None


def checked[P: Part](op: str, args: P) -> P:
    """Returns the arguments of an op if they are valid. Raises `OpFailed` (`invalid_args`) as a runner would."""
    try:
        ops.args_of(JobType.REMOTION, op, msgspec.json.decode(msgspec.json.encode(args)))
    except (ProtocolError, TypeError, UnicodeError) as error:
        raise _refused(OpCode.INVALID_ARGS, str(error)) from None
    return args


def bytes_of(content: str | bytes) -> bytes:
    """Returns the content of a write as bytes."""
    if isinstance(content, bytes | bytearray | memoryview):
        return bytes(content)
    if not isinstance(content, str):
        raise TypeError(f"The content of a file must be str or bytes, not {type(content).__name__}.")
    try:
        return content.encode()
    except UnicodeEncodeError as error:
        raise _refused(OpCode.INVALID_ARGS, f"the text has a lone surrogate at index {error.start}.") from None


def write_args(name: str, content: bytes) -> ops.WriteFileArgs | None:
    """Returns the arguments of `writeFile`, or `None` if the content is too large for one message."""
    if len(content) > INLINE_BYTES_MAX:
        return None
    try:
        text = content.decode()
    except UnicodeDecodeError:
        text = None
    # Some gateways refuse a NUL character in any string.
    if text is not None and "\0" not in text and len(msgspec.json.encode(text)) <= INLINE_BYTES_MAX:
        return ops.WriteFileArgs(path=name, content=text, encoding="utf8")
    return ops.WriteFileArgs(path=name, content=base64.b64encode(content).decode(), encoding="base64")


def exec_args(command: str | Sequence[str], args: Sequence[str], timeout_s: int) -> ops.ExecArgs:
    """Returns the arguments of `exec`. The runner applies the allowlist."""
    try:
        words = [*(shlex.split(command) if isinstance(command, str) else command), *words_of(args)]
    except ValueError as error:
        raise _refused(OpCode.EXEC_NOT_ALLOWED, f"the command cannot be split into words: {error}.") from None
    if not words or not words[0]:
        raise _refused(OpCode.EXEC_NOT_ALLOWED, "the command is empty. Use one such as `npm run build`.")
    return checked("exec", ops.ExecArgs(command=words[0], args=tuple(words[1:]), timeout_sec=timeout_of(timeout_s)))


def words_of(args: Sequence[str]) -> tuple[str, ...]:
    """Returns further words of a command. A single string would be taken apart into its letters."""
    if isinstance(args, str):
        raise TypeError(f"args must be a list of strings, such as [{args[:80]!r}].")
    return tuple(args)


def timeout_of(timeout_s: int) -> int:
    """Returns a time limit if it is valid."""
    if not isinstance(timeout_s, int) or timeout_s < 1:
        raise _refused(OpCode.INVALID_ARGS, f"timeout_s must be a whole number of at least 1, not {timeout_s!r}.")
    return timeout_s


def batches(files: Sequence[Entry]) -> Iterator[Sequence[Entry]]:
    """Divides the files to restore among `hydrate` ops. A file that exceeds the limit of a batch gets its own."""
    start = size = 0
    for at, entry in enumerate(files):
        if at > start and (at - start == BATCH_FILES_MAX or size + (entry.bytes or 0) > BATCH_BYTES_MAX):
            yield files[start:at]
            start, size = at, 0
        size += entry.bytes or 0
    if files:
        yield files[start:]


def _refused(code: OpCode, reason: str) -> OpFailed:
    return OpFailed(f"The op was not sent ({code}): {reason}", code=code, retryable=False)
