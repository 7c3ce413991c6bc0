"""Signs and verifies the folder store's presigned URLs. A URL is valid for one object, one method and one period.

Expiry is checked once, when a request starts, so a download may continue past it. The period counts from the date in
the URL: the limit on clock skew applies only to dates in the future, and does not shorten a long-lived URL. The
signature does not cover the host, because runners may reach the store under a different name than the signer does.
"""

import hmac
import re
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, urlencode

SKEW_S: Final = 15 * 60
"""How far the signer's clock may be ahead of the store's. S3 has the same limit."""

_FIELDS: Final = frozenset({"method", "date", "expires", "type", "signature"})
_NUMBER: Final = re.compile("0|[1-9][0-9]{0,11}")


@dataclass(frozen=True, slots=True)
class Grant:
    """What a URL allows."""

    method: str
    key: str
    date_s: int
    expires_s: int
    content_type: str = ""


@dataclass(frozen=True, slots=True)
class Refusal:
    """The reason for rejecting a request: an S3 error code and a message."""

    code: str
    message: str


def signed_url(base: str, secret: bytes, grant: Grant) -> str:
    """Returns the presigned URL for a grant.

    Args:
        base: The store's URL as the client reaches it, without a trailing slash.
        secret: The store's signing key.
        grant: The access to allow.
    """
    query = {"method": grant.method, "date": grant.date_s, "expires": grant.expires_s}
    if grant.content_type:
        query["type"] = grant.content_type
    query["signature"] = _signature(secret, grant)
    return f"{base}/{quote(grant.key)}?{urlencode(query)}"


def refusal(
    secret: bytes, *, method: str, key: str, query: Mapping[str, str], content_type: str | None, now: float
) -> Refusal | None:
    """Returns the reason for rejecting a request, or `None` if the request is allowed.

    Args:
        secret: The store's signing key.
        method: The request's HTTP method.
        key: The percent-decoded object key from the request's path.
        query: The request's query parameters.
        content_type: The request's Content-Type header.
        now: The store's current Unix time in seconds.
    """
    if not _FIELDS.issuperset(query):
        return Refusal("SignatureDoesNotMatch", "The URL has parameters that were not signed.")
    if not (_NUMBER.fullmatch(query.get("date", "")) and _NUMBER.fullmatch(query.get("expires", ""))):
        return Refusal("AccessDenied", "The URL is not signed.")
    try:
        grant = Grant(query["method"], key, int(query["date"]), int(query["expires"]), query.get("type", ""))
    except KeyError:
        return Refusal("AccessDenied", "The URL is not signed.")
    signature = query.get("signature", "").encode(errors="replace")
    if not hmac.compare_digest(_signature(secret, grant).encode(), signature):
        return Refusal("SignatureDoesNotMatch", "The signature does not match the URL.")
    if method != grant.method:
        return Refusal("MethodNotAllowed", f"The URL is valid only for {grant.method}.")
    if grant.content_type and content_type != grant.content_type:
        return Refusal("SignatureDoesNotMatch", f"The content type must be exactly {grant.content_type}.")
    if now < grant.date_s - SKEW_S:
        return Refusal("RequestTimeTooSkewed", "The signer's clock is more than 15 minutes ahead of the store's.")
    if now >= grant.date_s + grant.expires_s:
        return Refusal("AccessDenied", "Request has expired.")
    return None


def _signature(secret: bytes, grant: Grant) -> str:
    text = "\n".join(
        ["rota-object-v1", grant.method, grant.key, str(grant.date_s), str(grant.expires_s), grant.content_type]
    )
    mac = hmac.digest(secret, text.encode(errors="surrogatepass"), "sha256")
    return urlsafe_b64encode(mac, padded=False).decode()
