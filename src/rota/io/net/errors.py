"""Describes HTTP connection errors for people.

aiohttp's own messages include object representations such as `ssl:<ssl.SSLContext object at 0x…>`. These name the host
and the cause instead.
"""

import os

import aiohttp

from rota.io.net.roots import missing_roots_hint


def describe_connection_error(error: Exception) -> str:
    """Returns a clause that describes the error. It may contain the address, which the caller redacts if secret."""
    match error:
        case aiohttp.ClientConnectorCertificateError():
            certificate_error = error.certificate_error
            reason = getattr(certificate_error, "verify_message", None) or str(certificate_error)
            return f"the certificate of {error.host}:{error.port} is not trusted ({reason}{missing_roots_hint(error)})"
        case aiohttp.ClientConnectorError():
            reason = error.os_error.strerror or str(error.os_error) or type(error.os_error).__name__
            return f"{error.host}:{error.port} cannot be reached ({reason})"
        case _:
            return str(error) or type(error).__name__


def system_reason(error: OSError) -> str:
    """Returns the system's words for an error, without the address that asyncio adds. It is empty if there are none."""
    if getattr(error, "winerror", None):  # Its `errno` is only a rough translation, often "Invalid argument".
        return str(error.strerror)
    return os.strerror(error.errno) if error.errno else ""
