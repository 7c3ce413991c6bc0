"""Downloads and uploads a session's files through presigned URLs.

A URL is a secret: it is used once, unchanged, and never appears in logs or errors. Redirects are not followed and
nothing is decompressed, so the bytes that are counted and hashed are those on the wire. A download stops as soon as it
exceeds its limit. An upload declares its length, and succeeds only once the whole file has been sent. Transfers in both
directions may take any time, but fail when the store stops responding.
"""

import asyncio
import contextlib
import functools
import hashlib
import re
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import BinaryIO, Final
from urllib.parse import urlsplit

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from yarl import URL

from rota.errors import SettingsError
from rota.formats.hosts import is_loopback_host, is_machine_local
from rota.io.native import files
from rota.io.net.errors import system_reason
from rota.io.net.lazy_session import LazySession
from rota.io.net.roots import missing_roots_hint
from rota.io.net.tls import proxy_to
from rota.objects.io.checksums import md5_of_file
from rota.objects.io.stall import StallTimeout
from rota.objects.io.upload_body import UploadBody
from rota.objects.s3_headers import AS_STORED, asks_for_md5, header_form, signs_md5, was_decompressed
from rota.objects.s3_replies import EXPIRED_CODES, TRANSIENT_CODES, error_code
from rota.objects.store import CHUNK_BYTES, STALL_S
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.ops import TransferResult

UPLOAD_CHUNK_BYTES: Final = 256 * 1024
SMALL_BYTES: Final = 64 * 1024
"""The start of a download that is written without a thread, which would cost more than these bytes do."""
CONNECT_S: Final = 30.0
LOCAL_ADDRESS_ERROR: Final = (
    "The object's URL points to the runner's own machine, which is not allowed with a remote gateway."
)
ERROR_BYTES_MAX: Final = 16 * 1024
ERROR_S: Final = 5.0
"""How much of a response is read, and for how long, to find the store's error code."""

_CLOCK: Final = re.compile(rb"RequestTimeTooSkewed|expired|not yet valid|X-Amz-Date", re.IGNORECASE)
_SENDABLE: Final = re.compile(r"[!-~]+")
_RETRYABLE_STATUSES: Final = frozenset({403, 408, 409, 425, 429})
"""The statuses below 500 after which a retry with a fresh URL may succeed. All 5xx statuses are retryable too."""

OnBytes = Callable[[int, int | None], None]
"""Receives the number of bytes transferred so far, and the total if it is known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferSettings:
    """How a runner connects to object stores.

    Attributes:
        tls: The TLS context. `None` uses the system's trust store.
        plain: Whether to allow plain HTTP to other machines, for development.
        near: Whether to allow URLs that point to this machine. A remote gateway has no store here, and must not be able
            to reach other local services through the runner.
        gateway: The gateway's host name, which is allowed as a store wherever it resolves to.
        connect_s: The connect timeout in seconds.
        stall_s: How many seconds a transfer may go without progress.
    """

    tls: ssl.SSLContext | None = None
    plain: bool = False
    near: bool = True
    gateway: str = ""
    connect_s: float = CONNECT_S
    stall_s: float = STALL_S


class Transfers:
    """The HTTP client for a runner's transfers. Create it in the event loop that uses it."""

    def __init__(self, settings: TransferSettings | None = None) -> None:
        self._settings = settings if settings is not None else TransferSettings()
        self._session = LazySession(self._new_session)
        self._resolver = _RemoteOnlyResolver({self._settings.gateway})
        # Reading the proxy variables costs as much CPU time as a small download.
        self._proxy_to = functools.lru_cache(proxy_to)

    async def get(
        self, url: str, write: Callable[[bytes], None], *, bytes_max: int, too_large: OpFailure, on_bytes: OnBytes
    ) -> TransferResult:
        """Downloads an object.

        Args:
            url: The presigned URL.
            write: Receives each chunk. After the first `SMALL_BYTES`, it is called in a thread.
            bytes_max: The size limit.
            too_large: The error to raise if the object exceeds the limit.
            on_bytes: Receives progress reports.

        Returns:
            The size and digest of the downloaded data.

        Raises:
            OpFailure: `too_large`, or an error with the code `stage_failed`.
        """
        address = _validate_url(url, self._settings, OpCode.STAGE_FAILED)
        proxy = self._proxy(address, OpCode.STAGE_FAILED)
        digest, count = hashlib.sha256(), 0
        try:
            async with StallTimeout(self._settings.stall_s):
                get = functools.partial(self._session.get().get, address, allow_redirects=False, proxy=proxy)
                response = await get(headers={"Accept-Encoding": "identity"})
                if was_decompressed(response.headers):
                    response.close()
                    response = await get(headers=AS_STORED)
            async with response:
                if response.status != 200:
                    raise _response_failure(response.status, await _start_of(response), OpCode.STAGE_FAILED)
                if response.content_length is not None and response.content_length > bytes_max:
                    raise too_large
                while chunk := await self._receive(response):
                    count += len(chunk)
                    if count > bytes_max:
                        raise too_large
                    if count <= SMALL_BYTES:
                        _hash_and_write(chunk, digest.update, write)
                    else:
                        await asyncio.to_thread(_hash_and_write, chunk, digest.update, write)
                    on_bytes(count, response.content_length)
        except (aiohttp.ClientError, OSError, TimeoutError, ValueError, _LocalAddressError) as error:
            raise _transport_failure(error, OpCode.STAGE_FAILED) from None
        return TransferResult(bytes=count, sha256=digest.hexdigest())

    async def put(self, url: str, file: BinaryIO, *, size: int, content_type: str, on_bytes: OnBytes) -> TransferResult:
        """Uploads the first `size` bytes of a file.

        Args:
            url: The presigned URL.
            file: The open file. It must have at least `size` bytes.
            size: The length of the object.
            content_type: The Content-Type header. It is sent unchanged, because the signature may cover it.
            on_bytes: Receives progress reports.

        Returns:
            The size and digest of the uploaded data.

        Raises:
            OpFailure: An error with the code `publish_failed`.
        """
        url, encryption = header_form(url)
        address = _validate_url(url, self._settings, OpCode.PUBLISH_FAILED)
        proxy = self._proxy(address, OpCode.PUBLISH_FAILED)
        digest = hashlib.sha256()
        truncated = OpFailure(OpCode.PUBLISH_FAILED, "The file became shorter while it was read.", retryable=True)

        async def chunks() -> AsyncIterator[bytes]:
            nonlocal digest
            digest = attempt = hashlib.sha256()
            at = 0
            while at < size:
                count = min(UPLOAD_CHUNK_BYTES, size - at)
                chunk = await asyncio.to_thread(_read_and_hash, file, at, count, attempt.update)
                if not chunk:
                    raise truncated
                at += len(chunk)
                yield chunk

        body = UploadBody(chunks, size, lambda sent: on_bytes(sent, size))
        headers = {"Content-Type": content_type, "Content-Length": str(size), **encryption}
        try:
            if signs_md5(address.raw_query_string):
                headers["Content-MD5"] = await md5_of_file(file.fileno(), size)
            async with StallTimeout(self._settings.stall_s, body.progress):
                response = await self._session.get().put(
                    address, allow_redirects=False, proxy=proxy, data=body if size else b"", headers=headers
                )
            async with response:
                accepted = response.status in (200, 201, 204)
                if accepted and body.sent < size:
                    raise OpFailure(
                        OpCode.PUBLISH_FAILED,
                        "The object store reported success before it had received the whole file.",
                        retryable=True,
                    )
                reply = await _start_of(response)
                if asks_for_md5(response.status, reply):
                    raise OpFailure(
                        OpCode.PUBLISH_FAILED,
                        "The object store needs a URL that signs the file's Content-MD5, as with Object Lock.",
                        retryable=True,
                        content_md5=await md5_of_file(file.fileno(), size),
                    )
                if not accepted or error_code(reply) is not None:
                    raise _response_failure(response.status, reply, OpCode.PUBLISH_FAILED)
        except (aiohttp.ClientError, OSError, TimeoutError, ValueError, _LocalAddressError) as error:
            if _caused_by(error, truncated):
                raise truncated from None
            raise _transport_failure(error, OpCode.PUBLISH_FAILED) from None
        return TransferResult(bytes=size, sha256=digest.hexdigest())

    def check_url(self, url: str, code: str) -> None:
        """Raises `OpFailure` with this code if a transfer would refuse the URL without trying it."""
        _validate_url(url, self._settings, code)

    async def close(self) -> None:
        """Closes all connections. Safe to repeat."""
        await self._session.close()

    async def _receive(self, response: aiohttp.ClientResponse) -> bytes:
        async with StallTimeout(self._settings.stall_s):
            return await response.content.read(CHUNK_BYTES)

    def _proxy(self, address: URL, code: str) -> str | None:
        try:
            proxy = self._proxy_to(address.host or "", address.port or 0, tls=address.scheme == "https")
        except SettingsError as error:
            raise OpFailure(code, str(error), retryable=True) from None
        if proxy is not None:
            # The proxy itself may be on this machine. The proxy, not this resolver, resolves the store's name.
            self._resolver.trusted.add(urlsplit(proxy).hostname or "")
        return proxy

    def _new_session(self) -> aiohttp.ClientSession:
        settings = self._settings
        return aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(
                ssl=True if settings.tls is None else settings.tls,
                resolver=None if settings.near else self._resolver,
            ),
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=settings.connect_s),
            auto_decompress=False,
            cookie_jar=aiohttp.DummyCookieJar(),
            skip_auto_headers=["User-Agent", "Content-Type"],
            read_bufsize=CHUNK_BYTES,
            trust_env=False,  # a .netrc file would add credentials beyond what the URL grants
        )


class _LocalAddressError(Exception):
    """A host name resolves only to addresses of this machine."""


class _RemoteOnlyResolver(AbstractResolver):
    """A DNS resolver that drops this machine's own addresses, except for trusted host names."""

    def __init__(self, trusted: set[str]) -> None:
        self.trusted = trusted

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_UNSPEC
    ) -> list[ResolveResult]:
        found = await aiohttp.ThreadedResolver().resolve(host, port, family)
        if host not in self.trusted:
            found = [result for result in found if not is_machine_local(result["host"])]
            if not found:
                raise _LocalAddressError
        return found

    async def close(self) -> None:
        """Does nothing: the resolver holds no resources."""


def _hash_and_write(chunk: bytes, update: Callable[[bytes], None], write: Callable[[bytes], None]) -> None:
    update(chunk)
    write(chunk)


def _read_and_hash(file: BinaryIO, at: int, size: int, update: Callable[[bytes], None]) -> bytes:
    chunk = files.read_at(file.fileno(), size, at)
    update(chunk)
    return chunk


def _validate_url(url: str, settings: TransferSettings, code: str) -> URL:
    """Validates a URL and returns it without re-encoding it, which could break its signature.

    Only printable ASCII is allowed. Stores sign nothing else, and other characters could inject a line into the
    request.
    """
    if not _SENDABLE.fullmatch(url):
        raise OpFailure(code, "The object's URL contains invalid characters: percent-encode them.")
    try:
        parts = urlsplit(url)
        host, address = parts.hostname, URL(url, encoded=True)
        _ = parts.port
    except ValueError:
        raise OpFailure(code, "The object's URL is malformed.") from None
    if parts.scheme not in ("https", "http") or not host or parts.username is not None:
        raise OpFailure(code, "The object's URL must use https, have a host, and contain no credentials.")
    if not settings.near and host != settings.gateway and is_machine_local(host):
        raise OpFailure(code, LOCAL_ADDRESS_ERROR)
    if parts.scheme == "http" and not settings.plain and not is_loopback_host(host):
        raise OpFailure(code, "The object's URL is not https, which is allowed only in development mode.")
    return address


async def _start_of(response: aiohttp.ClientResponse) -> bytes:
    """Returns as much of a response's body as arrives promptly, up to `ERROR_BYTES_MAX`."""
    body = b""
    with contextlib.suppress(aiohttp.ClientError, OSError):
        async with StallTimeout(ERROR_S):
            while chunk := await response.content.read(ERROR_BYTES_MAX - len(body)):
                body += chunk
    return body


def _response_failure(status: int, body: bytes, code: str) -> OpFailure:
    """Converts a store's error response. Only its error code is kept, because the message may quote the URL."""
    if 300 <= status < 400:
        return OpFailure(code, f"The object store answered {status}: redirects are not followed.")
    store_code = error_code(body)
    hint = ""
    if store_code in EXPIRED_CODES:
        hint = " The credentials that signed the URL have expired or are invalid."
    elif _CLOCK.search(body):
        hint = " The URL has expired or is not valid yet: create a new one, and check the clocks."
    retryable = (
        status in _RETRYABLE_STATUSES
        or status >= 500
        or (status < 300 and store_code is not None)
        or store_code in EXPIRED_CODES | TRANSIENT_CODES
    )
    named = f" ({store_code})" if store_code else ""
    return OpFailure(code, f"The object store answered {status}{named}.{hint}", retryable=retryable)


def _transport_failure(error: Exception, code: str) -> OpFailure:
    """Converts a transport error by its type only, because the library's message may quote the URL."""
    match error:
        case _LocalAddressError():
            return OpFailure(code, LOCAL_ADDRESS_ERROR)
        case aiohttp.ClientConnectorCertificateError() | aiohttp.ClientConnectorSSLError() | aiohttp.ClientSSLError():
            advice = f"{missing_roots_hint(error)}. Add its CA to runner_ca"
            return OpFailure(code, f"The object store's or proxy's certificate is not trusted{advice}.")
        case aiohttp.ClientProxyConnectionError():
            return OpFailure(code, f"The proxy cannot be reached ({_describe_os_error(error)}).", retryable=True)
        case aiohttp.ClientConnectorError():
            return OpFailure(code, f"The object store cannot be reached ({_describe_os_error(error)}).", retryable=True)
        case TimeoutError():
            return OpFailure(code, "The object store stopped responding.", retryable=True)
        case aiohttp.ClientPayloadError():
            return OpFailure(code, "The transfer was interrupted.", retryable=True)
        case aiohttp.InvalidURL() | ValueError():
            return OpFailure(code, "The URL or the content type cannot be sent.")
        case aiohttp.ClientHttpProxyError():
            return OpFailure(code, f"The proxy answered {error.status}.", retryable=True)
        case aiohttp.ClientResponseError():
            return OpFailure(code, "The object store's response is not valid HTTP.", retryable=True)
        case _:
            return OpFailure(
                code, f"The connection to the object store was interrupted ({type(error).__name__}).", retryable=True
            )


def _describe_os_error(error: aiohttp.ClientConnectorError) -> str:
    if isinstance(error.os_error, socket.gaierror):
        return "its host name cannot be resolved"
    return system_reason(error.os_error) or type(error.os_error).__name__


def _caused_by(error: BaseException | None, cause: Exception) -> bool:
    while error is not None and error is not cause:
        error = error.__cause__ or error.__context__
    return error is cause
