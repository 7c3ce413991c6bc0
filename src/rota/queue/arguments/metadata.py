"""Stores a job's metadata, which the enqueuer or its middleware passes to the job's runs.

The metadata is a JSON object on a second line of the column `trace`. That column already carries context from the
enqueuer through retries, batches and failure handlers, and a W3C trace context never contains a line break.
If the metadata needs notes, they are in its key `$notes`, so that they go wherever it does.
"""

from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from rota.errors import EnqueueError
from rota.queue.payloads.codec import check_size, encode
from rota.queue.payloads.note import Note
from rota.queue.payloads.noted import decoder, note_of, noted
from rota.queue.payloads.plans import ANY
from rota.queue.payloads.writer import SIGNAL, write

METADATA_BYTES_MAX: Final = 8 * 1024
"""The most JSON in one job's metadata. It is meant for IDs and headers, and is read with every claim."""
REVOKED: Final = "celery_revoked"
"""The key that makes the next run of a Celery task announce its revocation, instead of calling the task."""
_NOTES: Final = "$notes"
_decode: Final = decoder(Any)
_read: Final = msgspec.json.Decoder(dict[str, Any]).decode
_sorted: Final = msgspec.json.Encoder(order="sorted").encode
_encode: Final = partial(encode, bytes_max=METADATA_BYTES_MAX, as_text=True)


def trace_context_of(trace: str | None) -> str | None:
    """Returns the trace context in a job's `trace`, without the metadata."""
    return None if trace is None else trace.partition("\n")[0] or None


def metadata_of(trace: str | None) -> dict[str, Any]:
    """Returns the metadata in a job's `trace` as JSON values."""
    stored = _stored(trace)
    stored.pop(_NOTES, None)
    return stored


def sent_metadata(trace: str | None) -> dict[str, Any]:
    """Returns the metadata in a job's `trace` as it was sent. Raises `PayloadError` if this process lacks a class."""
    stored = _stored(trace)
    if _NOTES not in stored:
        return stored
    note = msgspec.convert(stored.pop(_NOTES), Note)
    return dict(_decode(noted(msgspec.json.encode(stored).decode(), note)))


def metadata_json(trace: str | None, *, with_notes: bool = False) -> str | None:
    """Returns the metadata in a job's `trace` as its JSON text, or None if it has none."""
    stored = _stored(trace)
    if _NOTES in stored and not with_notes:
        return msgspec.json.encode(metadata_of(trace)).decode()
    return (trace or "").partition("\n")[2] if stored else None


def entry_json(trace: str | None, key: str) -> bytes | None:
    """Returns one entry of a job's metadata and its notes as JSON, for comparing. It is None if the key is missing."""
    stored = _stored(trace)
    notes = stored.pop(_NOTES, None)
    if key not in stored:
        return None
    return msgspec.json.encode([stored[key], notes.get("p", {}).get(key) if isinstance(notes, dict) else None])


def _stored(trace: str | None) -> dict[str, Any]:
    """Returns the JSON object in a job's `trace`. It is empty if SQL has stored something else there."""
    text = (trace or "").partition("\n")[2]
    try:
        return _read(text) if text else {}
    except msgspec.DecodeError, RecursionError:
        return {}


def shared_trace(trace: str | None, other: str | None) -> str | None:
    """Returns the `trace` of a job that loses its tenant, like the SQL function `shared_trace`.

    Every tenant can read such a job, so it keeps only the metadata that the `other` one has too.
    """
    own, theirs = _stored(trace), _stored(other)
    if _sorted(own) == _sorted(theirs):
        return trace
    # The notes describe all entries, so they cannot be kept, and neither can an entry that needs them.
    with_notes = {key for one in (own, theirs) for key in one.pop(_NOTES, {}).get("p", ())}
    common = (own.keys() & theirs.keys()) - with_notes
    return with_metadata(trace, {key: own[key] for key in sorted(common) if _sorted(own[key]) == _sorted(theirs[key])})


def with_metadata(trace: str | None, metadata: object) -> str | None:
    """Returns a job's `trace` with this metadata in place of any that it had.

    Raises:
        EnqueueError: The metadata is not a dict.
        PayloadError: It cannot be stored as JSON, or is too large.
    """
    if not isinstance(metadata, dict):
        raise EnqueueError(f"Invalid metadata of type {type(metadata).__name__}: use a dict.")
    context = trace_context_of(trace)
    if not metadata:
        return context
    if _NOTES in metadata:
        raise EnqueueError(f"The metadata has the key {_NOTES!r}, which Rota sets. Rename it.")
    text = write(dict(metadata), ANY, SIGNAL, what="metadata", encode=_encode)
    if (note := note_of(text)).is_new:
        if note.each is not None:
            # It must not apply to the entries that Rota adds later.
            note = replace(note, each=None, parts={key: note.part(key) for key in _read(str(text))})
        text = f'{text[:-1]},"{_NOTES}":{msgspec.json.encode(note).decode()}}}'
        check_size(text, what="metadata with the notes on its types", bytes_max=METADATA_BYTES_MAX, as_text=True)
    return f"{context or ''}\n{text}"


def as_revoked(trace: str | None) -> str:
    """Returns a job's `trace` with `REVOKED` in its metadata."""
    return with_entry(trace, REVOKED, True)


def with_entry(trace: str | None, key: str, value: Any) -> str:
    """Returns a job's `trace` with a JSON value of Rota's own in its metadata, whose notes stay."""
    return f"{trace_context_of(trace) or ''}\n{msgspec.json.encode(_stored(trace) | {key: value}).decode()}"


def with_trace_context(trace: str | None, context: str) -> str:
    """Returns a job's `trace` with another trace context and the same metadata."""
    return "".join((context, *(trace or "").partition("\n")[1:]))
