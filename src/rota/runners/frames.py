"""Encodes and decodes the frames of the runner protocol.

Each text frame is a JSON envelope with a version, a type, ids and a payload. The envelope is decoded first and the
payload second, so that an unknown type can be ignored like an unknown field. A missing or invalid field in a known type
raises a `ProtocolError` that names the field. See docs/protocol/runners.md.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

import msgspec
from msgspec import Raw, Struct, structs

from rota.errors import ProtocolError
from rota.runners.codes import ErrorCode
from rota.runners.messages import (
    TEXT_MAX,
    AnyMessage,
    Complete,
    Fail,
    GatewayMessage,
    Id,
    Message,
    Progress,
    RunnerMessage,
    Uuid,
    lower,
)

SUBPROTOCOL: Final = "reelbolt.runner.v1"
ENVELOPE_VERSION: Final = 1
PAYLOAD_BYTES_MAX: Final = 4 * 1024 * 1024
"""The largest payload, in bytes of UTF-8 within the frame."""
READ_BYTES_MAX: Final = PAYLOAD_BYTES_MAX + 64 * 1024
"""The read limit of both sides: a larger frame closes the connection with 1009."""
DEPTH_MAX: Final = 200
"""The nesting limit for user-defined objects. It ensures that each side can decode and re-encode what it is sent."""


@dataclass(frozen=True, slots=True)
class Frame:
    """One message with its envelope."""

    id: str
    message: AnyMessage
    job_id: str | None = None
    session_id: str | None = None


_USER_OBJECT_FIELDS: Final = ("spec", "args", "result", "metrics")
_STORED_MESSAGES = (Progress, Complete, Fail)
"""The messages that a gateway stores in the database. Op results are passed to the engine unchanged."""


class _Envelope(Struct, frozen=True, rename="camel"):
    v: int
    type: str
    id: Id
    payload: Raw
    job_id: Uuid | None = None
    session_id: Uuid | None = None

    def __post_init__(self) -> None:
        lower(self, "job_id", "session_id")


class _OutgoingEnvelope(Struct, frozen=True, rename="camel", omit_defaults=True):
    v: int
    type: str
    id: str
    payload: Raw
    job_id: str | None = None
    session_id: str | None = None


class _Version(Struct, frozen=True):
    v: int


Decoders = Mapping[str, tuple[tuple[str, ...], "msgspec.json.Decoder[Any]"]]


def _decoders(types: tuple[type[Message], ...]) -> Decoders:
    return frozendict({kind.type: (kind.needs, msgspec.json.Decoder(kind)) for kind in types})


_FROM_RUNNER: Final = _decoders(RunnerMessage.__args__)
_FROM_GATEWAY: Final = _decoders(GatewayMessage.__args__)
_envelope: Final = msgspec.json.Decoder(_Envelope)
_version: Final = msgspec.json.Decoder(_Version)
_encoder: Final = msgspec.json.Encoder()


def from_runner(frame: str | bytes) -> Frame | None:
    """Decodes a frame from a runner.

    Returns:
        The frame, or None if its type is not a known runner message and should be ignored.

    Raises:
        ProtocolError: The frame is not an envelope of this version, or a field is missing or invalid.
    """
    decoded = _decode(frame, _FROM_RUNNER)
    if decoded is None:
        return None
    message = _shortened(decoded.message)
    if message is not decoded.message:
        decoded = replace(decoded, message=message)
    if not isinstance(decoded.message, _STORED_MESSAGES):
        return decoded
    if (b"\\u0000" if isinstance(frame, bytes) else "\\u0000") not in frame:  # type: ignore[operator]
        return decoded
    # PostgreSQL cannot store NUL, and a job's outcome must not be lost because its text contains one.
    kind: type[Any] = type(decoded.message)
    message = msgspec.convert(_without_nul(msgspec.to_builtins(decoded.message)), kind)
    return Frame(decoded.id, message, decoded.job_id, decoded.session_id)


def _shortened(message: Any) -> Any:
    texts = ((name, getattr(message, name, None)) for name in ("message", "detail", "reason"))
    long = {name: f"{text[: TEXT_MAX - 1]}…" for name, text in texts if isinstance(text, str) and len(text) > TEXT_MAX}
    return structs.replace(message, **long) if long else message


def _without_nul(value: Any) -> Any:
    match value:
        case str():
            return value.replace("\0", "\ufffd")
        case dict():
            return {_without_nul(key): _without_nul(entry) for key, entry in value.items()}
        case list() | tuple():
            return [_without_nul(entry) for entry in value]
        case _:
            return value


def from_gateway(frame: str | bytes) -> Frame | None:
    """Decodes a frame from a gateway. Returns None and raises `ProtocolError` like `from_runner`."""
    return _decode(frame, _FROM_GATEWAY)


def encode(frame: Frame) -> bytes:
    """Encodes a frame as UTF-8, to be sent as a text frame.

    Raises:
        ProtocolError: The payload exceeds the size limit. Retrying does not help.
    """
    message = frame.message
    payload = _encoder.encode(message)
    if len(payload) > PAYLOAD_BYTES_MAX:
        raise _too_large(message.type, len(payload), frame.job_id)
    return _encoder.encode(
        _OutgoingEnvelope(ENVELOPE_VERSION, message.type, frame.id, Raw(payload), frame.job_id, frame.session_id)
    )


def check_depth(value: Any) -> None:
    """Raises `msgspec.ValidationError` if a JSON value is nested more than `DEPTH_MAX` levels deep."""
    level = [value] if isinstance(value, dict | list) else []
    for _ in range(DEPTH_MAX):
        if not level:
            return
        inside = (
            inner for container in level for inner in (container.values() if isinstance(container, dict) else container)
        )
        level = [inner for inner in inside if isinstance(inner, dict | list)]
    if level:
        raise msgspec.ValidationError(f"It contains an object that is nested deeper than {DEPTH_MAX} levels")


def _too_large(kind: str, size: int, job_id: str | None) -> ProtocolError:
    return ProtocolError(
        f"The payload of this {kind} has {size:,} bytes, and {PAYLOAD_BYTES_MAX:,} are allowed. "
        "Move large content through a presigned URL.",
        code=ErrorCode.TOO_LARGE,
        job_id=job_id,
        type=kind,
    )


def _decode(frame: str | bytes, decoders: Decoders) -> Frame | None:
    subject, job_id, kind = "This frame", None, None
    try:
        version = _version.decode(frame).v
        if version != ENVELOPE_VERSION:
            raise ProtocolError(
                f"This envelope has version {version}; supported is {ENVELOPE_VERSION}.",
                code=ErrorCode.UNSUPPORTED_VERSION,
            )
        envelope = _envelope.decode(frame)
        subject, job_id = f"This {envelope.type[:40]}", envelope.job_id
        known = decoders.get(envelope.type)
        if known is None:
            return None
        kind = envelope.type
        needs, decoder = known
        if "jobId" in needs and job_id is None:
            raise msgspec.ValidationError("Object missing required field `jobId`")
        if "sessionId" in needs and envelope.session_id is None:
            raise msgspec.ValidationError("Object missing required field `sessionId`")
        size = len(memoryview(envelope.payload))
        if size > PAYLOAD_BYTES_MAX:
            raise _too_large(envelope.type, size, job_id)
        message = decoder.decode(envelope.payload)
        for name in _USER_OBJECT_FIELDS:
            check_depth(getattr(message, name, None))
        return Frame(envelope.id, message, job_id, envelope.session_id)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise ProtocolError(
            f"{subject} is invalid: {error}. See docs/protocol/runners.md.",
            code=ErrorCode.BAD_MESSAGE,
            job_id=job_id,
            type=kind,
        ) from None
