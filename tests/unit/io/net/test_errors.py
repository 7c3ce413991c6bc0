"""Readable descriptions of connection errors."""

import socket
import ssl
from typing import Any

import aiohttp
import pytest
from aiohttp.client_reqrep import ConnectionKey

from rota.io.net.errors import describe_connection_error

KEY: Any = ConnectionKey("gw.example", 443, True, ssl.create_default_context(), None, None, None)


untrusted = ssl.SSLCertVerificationError(1, "[SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed")
untrusted.verify_message = "self-signed"


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (
            aiohttp.ClientConnectorError(KEY, ConnectionRefusedError(111, "Connection refused")),
            "gw.example:443 cannot be reached (Connection refused)",
        ),
        (
            aiohttp.ClientConnectorDNSError(KEY, socket.gaierror(-2, "Name or service not known")),
            "gw.example:443 cannot be reached (Name or service not known)",
        ),
        (aiohttp.ClientConnectorError(KEY, OSError("odd")), "gw.example:443 cannot be reached (odd)"),
        (aiohttp.ClientConnectorError(KEY, OSError()), "gw.example:443 cannot be reached (OSError)"),
        (
            aiohttp.ClientConnectorCertificateError(KEY, untrusted),
            "the certificate of gw.example:443 is not trusted (self-signed)",
        ),
        (aiohttp.ServerDisconnectedError(), "Server disconnected"),
        (TimeoutError(), "TimeoutError"),
    ],
)
def test_the_description_names_the_host_and_the_cause(error: Exception, expected: str) -> None:
    assert expected in describe_connection_error(error)
    assert "object at" not in describe_connection_error(error)
