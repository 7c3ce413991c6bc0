"""Builds and validates the WANT and the JOB payload of a call before anything is sent. This module is pure.

A call that no exec server could accept is refused here, with the name of the invalid field. Failing later would cost
more: a rejected WANT would wait out its timeout and look like a lack of slots, and a JOB that cannot be encoded would
take down its connection and every other command running on it.
"""

import hashlib
import sys
from collections.abc import Mapping, Sequence
from math import inf, isfinite
from typing import Any, Final

import msgspec

from rota.errors import ExecRefused
from rota.interfaces.commands import Call, check_file_types
from rota.slots.folders import is_folder
from rota.slots.messages import Job, Want, Work, encode

TENANT_LENGTH_MAX: Final = 100  # The limit of `messages.Name`.
SHORT_TENANT_LENGTH: Final = 60


def build_request(call: Call, job_id: str) -> tuple[Want, Work]:
    """Returns the want and the work for a call. The stream URLs are added to the work once the call has a slot.

    Raises:
        ExecRefused: The call is invalid.
    """
    # `wait_s` may be infinite, but a command always has a finite limit. No offer can arrive in zero seconds.
    for name, value, high_s in (("timeout_s", call.timeout_s, sys.float_info.max), ("wait_s", call.wait_s, inf)):
        if value is not None and not (_is_number(value) and 0 < value <= high_s):
            raise _refused(call, f"{name}={value!r}: use more than 0 seconds, or None")
    want_fields = {
        "type": "WANT",
        "job_id": job_id,
        "service": call.service,
        "priority": call.priority,
        "tenant": tenant_of(call.tenant),
    }
    work_fields = {"args": _args(call), "timeout_s": call.timeout_s, "env": _plain(call.env), "subject": call.name}
    if call.outputs != {}:
        check_file_types(call)
        work_fields["folders"] = any(map(is_folder, call.outputs))
    try:
        want, work = msgspec.convert(want_fields, Want), msgspec.convert(work_fields, Work)
        # A string of the right type may still be unencodable, for example with a lone surrogate.
        encode(want, frame_bytes_max=_NO_FRAME_LIMIT), encode(Job(job_id, work), frame_bytes_max=_NO_FRAME_LIMIT)
    except (msgspec.MsgspecError, ValueError, OverflowError, RecursionError) as error:
        raise _refused(call, str(error)) from None
    return want, work


def tenant_of(tenant: Any) -> Any:
    """Maps a tenant to a name that the protocol accepts.

    The queue allows longer tenants, and the empty string. Fair scheduling only needs the mapping to be stable.
    """
    if not tenant and isinstance(tenant, str):
        return None
    if isinstance(tenant, str) and len(tenant) > TENANT_LENGTH_MAX:
        digest = hashlib.sha256(tenant.encode("utf-8", "surrogatepass")).hexdigest()
        return f"{tenant[:SHORT_TENANT_LENGTH]}#{digest[:32]}"
    return tenant


_NO_FRAME_LIMIT: Final = (
    2**62
)  # The frame limit depends on the exec server, which is not known until a slot is offered.


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _args(call: Call) -> Any:
    args: Any = call.args
    if isinstance(args, Mapping):
        copied: dict[str, Any] | list[Any] = dict(args)
        values = list(args.values())
    elif isinstance(args, Sequence) and not isinstance(args, str | bytes | bytearray | memoryview):
        values = copied = list(args)
    else:
        raise _refused(call, f"its arguments are {type(args).__name__}: pass a mapping or a list")
    for value in values:
        if isinstance(value, float) and not isfinite(value):
            raise _refused(call, f"{value} is not a valid argument: pass a finite number")
    return copied


def _plain(env: Any) -> Any:
    return dict(env) if isinstance(env, Mapping) else env


def _refused(call: Call, reason: str) -> ExecRefused:
    name = str(call.service)[:100]
    message = f"{name} was not run: {reason}.".encode("utf-8", "backslashreplace").decode()
    return ExecRefused(message.replace("..", "."))
