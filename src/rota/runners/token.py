"""Job tokens, which a runner sends with every message about a job.

A token is an HS256 JWT, signed with a key that all gateway replicas share. The algorithm and key are never taken from
the token. A token covers one job at one epoch, and expires five minutes after the job's timeout.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import jwt

EXPIRY_MARGIN_S: Final = 300
"""How long a token outlives its job's timeout, so that a late outcome can still be reported."""
KEY_BYTES_MIN: Final = 32
"""The size of an HMAC-SHA256 signature. A shorter key would be easier to guess than the signature."""
_ALGORITHM: Final = "HS256"
_CLAIMS: Final = ("jobId", "epoch", "orgId", "exp")
_OPTIONS: Final[Any] = {"require": list(_CLAIMS), "verify_exp": False, "verify_iat": False, "verify_nbf": False}


@dataclass(frozen=True, slots=True)
class Claims:
    """The claims of a valid token.

    Attributes:
        job_id: The job.
        epoch: The epoch of the job's lease.
        org_id: The organisation that owns the job.
        exp: The Unix time at which the token expires.
        session_id: The session, if the token names one.
    """

    job_id: str
    epoch: int
    org_id: str
    exp: int
    session_id: str | None = None


class TokenKeys:
    """Signs and verifies job tokens.

    Args:
        keys: The first key signs and all keys verify, so a key can be rotated while jobs are running.

    Raises:
        ValueError: There is no key, or a key is too short.
    """

    def __init__(self, keys: Sequence[bytes]) -> None:
        if not keys or any(len(key) < KEY_BYTES_MIN for key in keys):
            raise ValueError(f"A gateway needs a key of at least {KEY_BYTES_MIN} bytes for job tokens.")
        # PyJWT 2.16 has added this class, and warns of a key that is plain bytes.
        key_class = getattr(jwt, "Key", None)
        self._keys = tuple(key if key_class is None else key_class.load(key, _ALGORITHM) for key in keys)

    def __repr__(self) -> str:
        return f"TokenKeys({len(self._keys)})"

    def mint(self, claims: Claims) -> str:
        """Returns a signed token with these claims."""
        content: dict[str, Any] = {
            "jobId": claims.job_id,
            "epoch": claims.epoch,
            "orgId": claims.org_id,
            "exp": claims.exp,
        }
        if claims.session_id is not None:
            content["sessionId"] = claims.session_id
        return jwt.encode(content, self._keys[0], algorithm=_ALGORITHM)

    def read(self, token: str, *, wall: float) -> Claims | None:
        """Returns a token's claims, or None if the token is invalid or has expired at the Unix time `wall`."""
        for key in self._keys:
            try:
                # Expiry is checked in `_claims`, because the library would read the system clock.
                content = jwt.decode(token, key, algorithms=[_ALGORITHM], options=_OPTIONS)
            except jwt.InvalidTokenError, ValueError, TypeError, RecursionError:
                continue
            return _claims(content, wall)
        return None


def expiry(*, wall: float, timeout_s: float) -> int:
    """Returns the `exp` claim for a job that starts at `wall` and may run for `timeout_s`."""
    return int(wall + timeout_s + EXPIRY_MARGIN_S)


def _claims(content: dict[str, Any], wall: float) -> Claims | None:
    job_id, epoch, org_id, exp = (content.get(name) for name in _CLAIMS)
    session_id = content.get("sessionId")
    if not (isinstance(job_id, str) and isinstance(org_id, str) and isinstance(session_id, str | None)):
        return None
    if type(epoch) is not int or type(exp) is not int or exp <= wall:
        return None
    return Claims(job_id, epoch, org_id, exp, session_id)
