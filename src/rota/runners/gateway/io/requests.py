"""Request parsing and error responses, shared by the gateway's HTTP routes."""

from collections.abc import Awaitable, Callable, Mapping
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from rota.errors import DatabaseAway, JobNotFound, OrganisationDisabled
from rota.formats import exact_json
from rota.runners.frames import check_depth
from rota.runners.gateway import api
from rota.runners.gateway.api import Problem

USER_OBJECT_FIELDS: Final = frozenset({"spec", "args"})

Handler = Callable[[Request], Awaitable[Response]]


class Refused(Exception):
    """Aborts a request with an error response."""

    def __init__(
        self, status: int, code: str, message: str, *, reason: str | None = None, job_id: UUID | None = None
    ) -> None:
        super().__init__(code)
        self.answer = to_json(Problem(code=code, message=message, reason=reason, job_id=job_id), status)


def endpoint(handlers: Mapping[str, Handler], *, before: Callable[[Request], Response | None] | None = None) -> Handler:
    """Builds an endpoint that dispatches by method and turns known exceptions into error responses.

    Args:
        handlers: The handler for each HTTP method.
        before: An authorisation check. If it returns a response, the handler is not called.
    """

    async def answer(request: Request) -> Response:
        refusal = None if before is None else before(request)
        if refusal is not None:
            return refusal
        try:
            return await handlers["GET" if request.method == "HEAD" else request.method](request)
        except Refused as refused:
            return refused.answer
        except JobNotFound as error:
            return Refused(404, "job_not_found", str(error)).answer
        except OrganisationDisabled as error:
            return Refused(403, "organisation_disabled", str(error)).answer
        except DatabaseAway:
            return Refused(503, "database_away", "The database does not answer; try again.").answer

    return answer


async def read_body[T](request: Request, kind: type[T]) -> T:
    """Reads and validates a JSON body. Raises `Refused` if it is too large or invalid."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > api.BODY_BYTES_MAX:
            break
    return parse_body(bytes(body), kind)


def parse_body[T](body: bytes, kind: type[T]) -> T:
    """Validates a JSON body. Raises `Refused` if it is too large or invalid."""
    if len(body) > api.BODY_BYTES_MAX:
        raise Refused(413, "too_large", f"A body has at most {api.BODY_BYTES_MAX:,} bytes.")
    try:
        parsed = _decode(body, kind)
        for name in USER_OBJECT_FIELDS:
            check_depth(getattr(parsed, name, None))
        # An op's arguments are not stored, and a file's content may have any character.
        _check_text(msgspec.structs.replace(parsed, args={}) if isinstance(parsed, api.RunOp) else parsed)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise Refused(400, "invalid_request", f"The request body is invalid: {error}.") from None
    return parsed


def to_json(value: Any, status: int) -> Response:
    """Returns a JSON response."""
    return Response(msgspec.json.encode(value), status, media_type="application/json")


def _decode[T](body: bytes, kind: type[T]) -> T:
    exact = exact_json.decode(body)
    try:
        return msgspec.json.decode(body, type=kind)
    except msgspec.ValidationError:
        if not isinstance(exact, dict):
            raise
    plain = msgspec.json.decode(body)
    fields = {
        name: plain[name] if name in USER_OBJECT_FIELDS else _normalised(value)
        for name, value in exact.items()
        if value is not None
    }
    return msgspec.convert(fields, kind)


def _normalised(value: Any) -> Any:
    """Turns numbers such as 5.0 into integers, and drops null fields.

    JSON does not distinguish 5.0 from 5, and many languages write null for an unset field.
    """
    if isinstance(value, Decimal):
        whole = exact_json.whole(value)
        return float(value) if whole is None else whole
    if isinstance(value, dict):
        return {name: _normalised(inner) for name, inner in value.items() if inner is not None}
    return value


def _check_text(body: Any) -> None:
    # PostgreSQL cannot store NUL or a lone surrogate, in text or in JSON. Encoding raises for the latter.
    text = msgspec.json.encode(body)
    if b"\\u0000" in text.replace(b"\\\\", b""):  # an escaped backslash does not start an escape
        raise msgspec.ValidationError("it holds a NUL character")
