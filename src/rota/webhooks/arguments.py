"""Validates and normalises the arguments of `app.webhooks`. Each error names its argument in `field`."""

import contextlib
import re
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final
from uuid import UUID

import msgspec

from rota.errors import PayloadError, WebhookError
from rota.formats import exact_json
from rota.formats.typed_names import is_blank
from rota.queue.arguments.validation import is_number
from rota.queue.new_job import NO_TENANT, TENANT_MAX
from rota.queue.payloads.codec import check_size, check_text, encode
from rota.queue.payloads.scalars import to_builtin
from rota.queue.payloads.writer import encode_output
from rota.settings import shortened
from rota.settings.checks import stripped
from rota.webhooks.records import DeliveryState
lazy from rota.webhooks.addresses import AddressRule, is_literal, split_url

# The SQL functions of schema/webhooks.sql have the same limits, for their own callers.
URL_MAX: Final = 2000
NAME_MAX: Final = 200
PATTERNS_MAX: Final = 100
OWNERS_MAX: Final = 20
TEXT_MAX: Final = 500
DATA_BYTES_MAX: Final = 512 * 1024
"""The most JSON in an event."""
PAGE_MAX: Final = 1000
OVERLAP_S_MAX: Final = 365 * 86_400
RATE_PER_SECOND: Final = (0.0001, 100_000)

FIRST_ID: Final = UUID(int=0)
LAST_ID: Final = UUID(int=2**128 - 1)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_PART: Final = r"[A-Za-z0-9_:/-]+"


def _invalid(field: str, value: object, advice: str) -> WebhookError:
    return WebhookError(f"Invalid {field} {shortened(repr(value))}: {advice}.", field=field)


def text(field: str, value: object, *, length_max: int = TEXT_MAX) -> str:
    """Returns storable text without the spaces around it."""
    value = to_builtin(value)
    if not isinstance(value, str) or len(stripped(value)) > length_max:
        raise _invalid(field, value, f"use text of at most {length_max:,} characters")
    try:
        check_text(field, value)
    except PayloadError as error:
        raise WebhookError(str(error), field=field) from None
    return stripped(value)


def url(value: object, rule: AddressRule) -> str:
    """Returns a target's URL. Errors do not repeat it, because it may hold a token.

    A host that is certain to be refused is reported here. What a name resolves to is checked at each delivery.
    """

    def invalid(advice: str) -> WebhookError:
        return WebhookError(f"Invalid url: {advice}.", field="url")

    given = stripped(value) if isinstance(value, str) else ""
    if not re.match(r"(?i)https?://", given):
        raise invalid("use one that starts with https:// or http://")
    if len(given) > URL_MAX or not given.isprintable() or " " in given:
        raise invalid(f"use at most {URL_MAX:,} characters, without spaces or control characters")
    if re.match(r"[^/]*//[^/?#]*@", given):
        raise invalid("leave out the user name and password; the signature authenticates each request")
    try:
        host = split_url(given)[0].host
    except ValueError:
        host = ""
    if not re.fullmatch(r"[^/]*:.*|([\w-]{1,63}\.)*[\w-]{1,63}\.?", host):
        raise invalid("its host or port is missing or malformed")
    refusals = [rule.refusal(address) for address in _known_addresses(host)]
    if refusals and all(refusals):
        raise invalid(f"{shortened(host)} is a {refusals[0]} address, and webhook_allow_private does not allow it")
    return given


def _known_addresses(host: str) -> list[str]:
    """Returns the addresses of a host, if they are known without resolving it."""
    if is_literal(host):
        return [host]
    return ["127.0.0.1", "::1"] if host == "localhost" else []


def has_same_origin(one: str, other: str) -> bool:
    """Returns whether two URLs have the same scheme, host and port, written in the same way."""
    first, second = (re.split(r"(?<![:/])[/?#]", given.lower(), maxsplit=1)[0] for given in (one, other))
    return first == second


def _names(field: str, value: object, *, count_max: int) -> list[str]:
    """Returns the distinct entries of a list, or of text with commas or line breaks between them."""
    entries = re.split(r"[,\n]", value) if isinstance(value, str) else value
    if not isinstance(entries, Iterable) or len(entries := list(entries)) > 2 * count_max:
        raise _invalid(field, value, f"use a list with at most {count_max} entries")
    names = [name for name in dict.fromkeys(text(field, entry, length_max=NAME_MAX) for entry in entries) if name]
    if len(names) > count_max:
        raise _invalid(field, value, f"use a list with at most {count_max} entries")
    return names


def event_types(value: object) -> list[str]:
    """Returns the patterns that a target subscribes to."""
    patterns = _names("event_types", value, count_max=PATTERNS_MAX)
    for pattern in patterns or [""]:
        if not re.fullmatch(rf"({_PART}\.)*({_PART}|\*)", pattern):
            raise _invalid("event_types", pattern, "use a type such as order.paid, a prefix such as order.*, or *")
    return patterns


def owners(value: object) -> list[str]:
    """Returns a target's owners."""
    return _names("owners", value, count_max=OWNERS_MAX)


def tenant(value: object) -> str | None:
    """Returns a tenant unchanged, as `enqueue` stores it. A blank one is refused, because None means all tenants."""
    if value is None or value is NO_TENANT:
        return None
    if is_blank(text("tenant", value, length_max=TENANT_MAX)) or len(name := str(to_builtin(value))) > TENANT_MAX:
        raise _invalid("tenant", value, f"use 1 to {TENANT_MAX} characters, or None")
    return name


def rate_per_second(value: Any) -> float:
    """Returns a target's rate. 0 is no limit."""
    if not (is_number(value, 0, 0) or is_number(value, *RATE_PER_SECOND)):
        raise _invalid("rate_per_second", value, "use 0.0001 to 100,000 requests a second, or 0 for no limit")
    return float(value)


def event_type(field: str, value: object) -> str:
    """Returns the type of an event."""
    name = text(field, value, length_max=NAME_MAX)
    if not re.fullmatch(rf"({_PART}\.)*{_PART}", name):
        raise _invalid(field, name, "use letters, digits and _ - : / with dots between the parts, as in order.paid")
    return name


def event(type: object, data: Any, of_tenant: object) -> tuple[str, str, str | None]:
    """Returns the parameters of emit.sql: the type, the data as JSON text, and the tenant."""
    name = event_type("type", type)
    if name.lower().startswith("rota."):
        raise _invalid("type", name, "types that start with rota. are reserved for Rota's alerts")
    return name, _json({} if data is None else data), tenant(of_tenant)


def _json(data: Any) -> str:
    """Encodes an event's data. `msgspec.Raw` is validated and then passed on, so that its numbers keep all digits."""
    what, write = "event's data", partial(encode, bytes_max=DATA_BYTES_MAX, stored_max=DATA_BYTES_MAX)
    try:
        if not isinstance(data, msgspec.Raw):
            return encode_output(data, write, what=what)
        # The size comes first, because msgspec is slow to parse floats with large exponents.
        check_size(
            msgspec.json.format(data, indent=-1).decode(),
            what=what,
            bytes_max=DATA_BYTES_MAX,
            stored_max=DATA_BYTES_MAX,
        )
        encode_output(msgspec.json.decode(data), write, what=what)
        exact_json.check_keys(bytes(data))
        return bytes(data).decode()
    except (PayloadError, msgspec.DecodeError, ValueError, RecursionError) as error:
        raise WebhookError(str(error), field="data") from None


def uuid(field: str, value: object) -> UUID:
    """Returns an ID, given as a UUID, as text or as the record that has it."""
    value = getattr(value, "id", value)
    if isinstance(value, UUID):
        return value
    if isinstance(value, str):
        with contextlib.suppress(ValueError):
            return UUID(stripped(value))
    raise _invalid(field, value, "use a UUID")


def states(value: object, default: Iterable[DeliveryState]) -> list[DeliveryState]:
    """Returns the state that a filter names, or `default` for None."""
    try:
        return list(default) if value is None else [DeliveryState(stripped(str(value)).lower())]
    except ValueError:
        raise _invalid("state", value, "use pending, delivered, failed or held") from None


def limit(value: Any) -> int:
    """Returns the size of a page."""
    if not is_number(value, 1, PAGE_MAX, whole=True):
        raise _invalid("limit", value, f"use a whole number from 1 to {PAGE_MAX:,}")
    return int(value)


def overlap_s(value: Any) -> float:
    """Returns how long old secrets keep signing."""
    if not is_number(value, 0, OVERLAP_S_MAX):
        raise _invalid("overlap_s", value, "use seconds from 0 to one year")
    return float(value)


def id_at(field: str, value: object) -> UUID:
    """Returns the lowest ID that a delivery can have if it was created at this time or later."""
    if not isinstance(value, datetime) or value.utcoffset() is None:
        raise _invalid(field, value, "use a datetime with a time zone")
    milliseconds, microseconds = divmod(max(0, (value - _EPOCH) // _MICROSECOND), 1000)
    # The layout of the SQL function uuid_v7_head.
    return UUID(int=(milliseconds << 16 | 0x7000 | microseconds * 4096 // 1000) << 64)


def search_position(cursor: object) -> tuple[UUID, UUID]:
    """Reads the cursor of a search by event: the IDs of an event and a delivery. None is before the newest."""
    if cursor is None:
        return LAST_ID, LAST_ID
    event_id, _, delivery_id = str(cursor).strip().partition("_")
    try:
        return UUID(event_id), UUID(delivery_id)
    except ValueError:
        raise _invalid("cursor", cursor, "use the `next` of the previous page") from None


def try_cursor(started_at: datetime, delivery_id: UUID) -> str:
    """Returns the cursor of the log's page that follows this try."""
    return f"{(started_at - _EPOCH) // _MICROSECOND}_{delivery_id}"


def try_position(cursor: object) -> tuple[datetime, UUID]:
    """Reads a cursor from `try_cursor`. None is the position before the newest try."""
    if cursor is None:
        return datetime(9999, 1, 1, tzinfo=UTC), LAST_ID
    microseconds, _, delivery_id = str(cursor).partition("_")
    try:
        return _EPOCH + int(microseconds) * _MICROSECOND, UUID(delivery_id.strip())
    except ValueError, OverflowError:
        raise _invalid("cursor", cursor, "use the `next` of the previous page") from None
