"""Converts between kombu's messages and jobs. It performs no I/O.

A payload has the whole message in its sealed field, because jsonb would reorder a dict and cannot hold every string or
number. Its `args` and `kwargs` are a copy for people, which a task gets only if someone has changed it.
"""

import base64
import hashlib
import json
import re
import warnings
import zlib
from contextlib import suppress
from datetime import datetime
from functools import lru_cache
from typing import Any, Final

from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu import Message, compression, serialization
from kombu.utils import json as kombu_json
from kombu.utils.encoding import ensure_bytes
from msgspec import UNSET, DecodeError, Raw, Struct, UnsetType, field, structs
from msgspec.json import Decoder

from rota.errors import PayloadError
from rota.queue.job import MESSAGE_KIND, NewJob
from rota.queue.new_job import build_job
from rota.queue.payloads.codec import SEALED, cut_text, encode

Envelope = dict[str, Any]
"""A message as kombu's virtual transports store it, with its body in Base64."""

JSON: Final = "application/json"
ID: Final = "celery_id"
"""A key of a job's metadata, which a correction keeps and a copy drops."""
READABLE_BYTES_MAX: Final = 64 * 1024
"""Larger arguments are not stored a second time."""
QUEUE_CHARS_MAX: Final = 100
"""The longest name of a queue in Rota."""
DIGEST_CHARS: Final = 12
"""Among 100,000 names with one stem, two share this many hexadecimal digits with a probability of 0.002%."""
UNKNOWN_ORDER: Final = (
    "Rota ignores Celery's priorities, because broker_url does not show which come first. In broker_transport_options, "
    'set priority_order to "lowest_first", as on Redis, or to "highest_first", as on RabbitMQ.'
)
_canonical: Final = json.JSONEncoder(sort_keys=True).encode
_split_list: Final = Decoder(list[Raw]).decode


class Call(Struct, frozen=True, forbid_unknown_fields=True):
    """The payload of a Celery task's job. A job that was added by hand or in SQL has no message."""

    args: list[Any] | UnsetType = UNSET
    kwargs: dict[str, Any] | UnsetType = UNSET
    argsrepr: str = ""
    kwargsrepr: str = ""
    message: str | UnsetType = field(default=UNSET, name=SEALED)


@lru_cache(maxsize=256)
def queue_name(name: str) -> str:
    """Returns Rota's name for a Celery queue. If Rota does not allow the name, a digest keeps it apart from others."""
    if (plain := plain_name(name)) == name:
        return name
    digest = hashlib.sha256(name.encode(errors="surrogatepass")).hexdigest()[:DIGEST_CHARS]
    return f"{plain[: QUEUE_CHARS_MAX - DIGEST_CHARS - 2]}--{digest}"


def plain_name(name: str) -> str:
    """Returns the nearest name that Rota allows, which other queues may share. Release 0.7.0 stores jobs under it."""
    name = re.sub(r"[^a-z0-9_.:@/-]", "_", name.lower())
    if len(name) > QUEUE_CHARS_MAX:
        return f"{name[: QUEUE_CHARS_MAX - 9]}-{zlib.crc32(name.encode()):08x}"
    return "all_" if name == "all" else name


def stem_of(name: str) -> str | None:
    """Returns a result of `queue_name` without its digest, or None if it has none."""
    found = re.fullmatch(rf"(.*)--[0-9a-f]{{{DIGEST_CHARS}}}", name)
    return found[1] if found else None


def job_of(envelope: Envelope, queue: str, *, priority_order: str | None) -> NewJob:
    """Returns the job for a task's message."""
    headers, task_id = envelope["headers"], task_id_of(envelope)
    job = build_job(
        headers["task"],
        {**_arguments(envelope), SEALED: kombu_json.dumps(envelope)},
        queue=queue_name(queue),
        priority=_priority(envelope, priority_order),
        run_after=time_of(headers.get("eta")),
        expires=time_of(headers.get("expires")),
        timeout_s=(headers.get("timelimit") or [None])[0] or None,
        metadata={ID: task_id},
    )
    return structs.replace(job, _execution_id=task_id)


def plain_job_of(envelope: Envelope, queue: str, *, priority_order: str | None, expires_s: float | None) -> NewJob:
    """Returns the job for a message that is not a task. The message's own `expiration` overrides `expires_s`."""
    expiration_ms = envelope["properties"].get("expiration")
    return build_job(
        MESSAGE_KIND,
        {"body": _readable_body(envelope), SEALED: kombu_json.dumps(envelope)},
        queue=queue_name(queue),
        priority=_priority(envelope, priority_order),
        expires=expires_s if expiration_ms is None else max(float(expiration_ms), 1) / 1000,
        # Any worker may sweep a job that is not on its last try, and no lost delivery uses one.
        max_tries=2,
    )


def plain_envelope_of(payload: dict[str, Any]) -> Envelope:
    """Returns the message of such a job. If someone has changed or added the job, its `body` is sent as JSON."""
    envelope: Envelope = kombu_json.loads(payload[SEALED]) if SEALED in payload else {"headers": {}, "properties": {}}
    if SEALED in payload and _canonical(payload.get("body")) == _canonical(_readable_body(envelope)):
        return envelope
    envelope["headers"].pop("compression", None)
    envelope["properties"]["body_encoding"] = "base64"
    body = base64.b64encode(json.dumps(payload.get("body")).encode())
    return envelope | {"body": body, "content-type": JSON, "content-encoding": "utf-8"}


def is_task(envelope: Envelope) -> bool:
    """Returns whether a message is a Celery task, with task_protocol = 2."""
    return "task" in envelope["headers"] and "id" in envelope["headers"]


def task_id_of(envelope: Envelope) -> str:
    """Returns the Celery ID of a task's message."""
    return str(envelope["headers"]["id"])


def _priority(envelope: Envelope, order: str | None) -> int:
    priority = int(envelope["properties"].get("priority") or 0)
    if priority and order is None:
        warnings.warn(UNKNOWN_ORDER, stacklevel=1)
    return priority * {"highest_first": 1, "lowest_first": -1, None: 0}[order]


def message_of(
    call: Call, *, task: str, task_id: str, accept: set[str], tries: int, interrupted: bool = False
) -> tuple[Any, Any]:
    """Returns the kombu message of a job, and its body. Raises `ContentDisallowed` unless `accept` has its type."""
    headers, properties = {"lang": "py", "task": task, "id": task_id, "root_id": task_id}, {}
    envelope, body = None, list[Any]([[], {}, {}])
    if call.message is not UNSET:
        envelope = kombu_json.loads(call.message)
        content_type = envelope["content-type"]
        body = list(serialization.loads(_body(envelope), content_type, envelope["content-encoding"], accept=accept))
        if task_id_of(envelope) == task_id:
            headers, properties = envelope["headers"], envelope["properties"]
        else:
            # A copy of the job is a task of its own, outside the original's chain or chord.
            body[2] = {}
    if not _has_arguments(call, body):
        _correct(body, call, {} if envelope is None else _arguments(envelope), accept)
    headers.pop("compression", None)
    delivery_info = _delivery_info(headers, properties, tries, interrupted)
    # Without a content type, kombu takes the body as it is.
    return Message(body, headers=headers, properties=properties, delivery_info=delivery_info), body


def envelope_of(
    call: Call, *, task: str, task_id: str, accept: set[str], tries: int, interrupted: bool = False
) -> Envelope:
    """Like `message_of`, for Celery's own worker. The body is decoded only if the job was corrected or copied."""
    envelope: Envelope = {} if call.message is UNSET else kombu_json.loads(call.message)
    if not (envelope and task_id_of(envelope) == task_id and _is_unchanged(call, envelope)):
        message, body = message_of(call, task=task, task_id=task_id, accept=accept, tries=tries)
        serializer = serialization.registry.type_to_name[envelope.get("content-type", JSON)]
        content_type, encoding, data = serialization.dumps(tuple(body), serializer)
        envelope = {
            "body": base64.b64encode(ensure_bytes(data)),
            "content-type": content_type,
            "content-encoding": encoding,
            "headers": message.headers,
            "properties": {**message.properties, "body_encoding": "base64"},
        }
    envelope["properties"]["delivery_info"] = _delivery_info(
        envelope["headers"], envelope["properties"], tries, interrupted
    )
    return envelope


def _is_unchanged(call: Call, envelope: Envelope) -> bool:
    if call.args is not UNSET and call.kwargs is not UNSET and envelope["content-type"] == JSON:
        # Most bodies begin with the very text of the copy.
        start = json.dumps([call.args, call.kwargs]).removesuffix("]")
        if _body(envelope).startswith(start.encode()):
            return True
    copy = {
        name: value for name, value in structs.asdict(call).items() if name != "message" and value not in (UNSET, "")
    }
    return _canonical(copy) == _canonical(_arguments(envelope))


def _delivery_info(
    headers: dict[str, Any], properties: dict[str, Any], tries: int, interrupted: bool
) -> dict[str, Any]:
    redelivered = interrupted or tries > int(headers.get("retries") or 0) + 1
    return {**properties.get("delivery_info", {}), "redelivered": redelivered}


def _has_arguments(call: Call, body: list[Any]) -> bool:
    """Returns whether the copy has exactly the body's arguments, which saves decoding the body a second time."""
    copy = [call.args, call.kwargs]
    try:
        # Python finds 1, 1.0 and True equal, and JSON does not tell a tuple from a list.
        return copy == body[:2] and _canonical(copy) == _canonical(body[:2])
    except Exception:  # A serializer can return any object.
        return False


def _correct(body: list[Any], call: Call, shown: dict[str, Any], accept: set[str]) -> None:
    """Replaces the arguments whose copy differs from the one that the sender has stored."""
    for index, name in enumerate(("args", "kwargs")):
        typed = getattr(call, name)
        if typed is UNSET and (call.message is UNSET or (name in shown and not getattr(call, f"{name}repr"))):
            typed = ([], {})[index]
        if typed is not UNSET and (name not in shown or _canonical(typed) != _canonical(shown[name])):
            body[index] = serialization.loads(json.dumps(typed), JSON, "utf-8", accept=accept)


def readable(text: str | bytes) -> Any:
    """Decodes JSON into values that jsonb returns unchanged. Returns None if there are none, or too many."""
    with suppress(PayloadError, ValueError, RecursionError):
        if len(text) <= READABLE_BYTES_MAX:
            value = json.loads(text, parse_constant=str, parse_float=_float)
            encode([value])
            return value
    return None


def _float(token: str) -> float | str:
    # jsonb has neither a negative zero nor exponents, without which a large number would become an integer.
    return float(token) + 0.0 if abs(float(token)) < 1e15 else token


def _arguments(envelope: Envelope) -> dict[str, Any]:
    """Returns the arguments for people: as JSON if possible, unless the caller has hidden them with its own repr."""
    shown: dict[str, Any] = {}
    body: Any = readable(_without_workflow(_body(envelope))) if envelope["content-type"] == JSON else None
    # A custom serializer may write tuples or dicts in a form of its own.
    is_plain = isinstance(body, list) and list(map(type, body[:2])) == [list, dict]
    for index, name in enumerate(("args", "kwargs")):
        if not is_plain or envelope["properties"].get(f"{name}repr") is not None:
            shown[f"{name}repr"] = cut_text(str(envelope["headers"].get(f"{name}repr")))
        else:
            shown[name] = body[index]
    return shown


def _without_workflow(body: bytes) -> bytes:
    """Drops the third part of a task's body, which has all later tasks of a chain."""
    # A job has no copy if its whole body is too long or has an invalid character. Senders and workers must agree on
    # that, because a worker takes a copy that it does not expect for a correction.
    if len(body) > READABLE_BYTES_MAX or b"\\u" in body:
        return body
    try:
        return b"[%b]" % b",".join(_split_list(body)[:2])
    except DecodeError, RecursionError:
        return body


def _readable_body(envelope: Envelope) -> Any:
    return readable(_body(envelope)) if envelope["content-type"] == JSON else None


def _body(envelope: Envelope) -> bytes:
    body, method = base64.b64decode(envelope["body"]), envelope["headers"].get("compression")
    return bytes(compression.decompress(body, method)) if method else body


def time_of(text: str | None) -> datetime | None:
    """Returns the time in a header such as `eta`."""
    return maybe_make_aware(maybe_iso8601(text)) if text else None
