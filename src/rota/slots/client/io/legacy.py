"""The client side of the legacy protocol: an exec server without `/broker` is polled for a token once a second.

It behaves like a connection that may offer any service, so `demand` needs no special case: a token becomes an OFFER,
and the response to the PUT becomes a DONE. Polling happens only while a call is waiting, and once per service rather
than once per call.

Only `client` uses this module. It can be deleted together with `rota.slots.server.io.legacy`.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from http import HTTPStatus
from typing import Final

import aiohttp
import msgspec

from rota.io import timeouts
from rota.io.net.errors import describe_connection_error
from rota.io.net.lazy_session import LazySession
from rota.slots import legacy_frames
from rota.slots.client.address import Address
from rota.slots.messages import (
    Cancel,
    Decline,
    Done,
    EndedBy,
    Error,
    ErrorCode,
    Job,
    Offer,
    Query,
    Receipt,
    ServerMessage,
    Unwant,
    Want,
    from_client,
)

POLL_S: Final = 1.0
"""The interval between `GET /token` requests."""
REQUEST_TIMEOUT_S: Final = 10.0
"""The time limit for such a request."""
RECEIPT_HEADER: Final = "X-Rota-Receipt"
READ_BYTES: Final = 256 * 1024


class LegacyConnection:
    """Adapts a legacy exec server to the `Connection` protocol.

    Args:
        number: Identifies the connection in this process.
        address: The address to poll.
        token: The exec server's token, if any.
        tls: The context for `https`; `None` uses the system's certificates.
        on_message: Called with the messages that a server with a broker would have sent.
    """

    def __init__(
        self,
        number: int,
        address: Address,
        *,
        token: str | None,
        tls: ssl.SSLContext | None,
        on_message: Callable[[ServerMessage], None],
    ) -> None:
        self.number = number
        self.local_host = "127.0.0.1"
        self.frame_bytes_max = READ_BYTES
        self._address = address
        self._headers = {} if token is None else {"Authorization": f"Bearer {token}"}
        self._tls = tls
        self._on_message = on_message
        self._wants: dict[str, Want] = {}
        self._polls: dict[str, asyncio.Task[None]] = {}
        self._tokens: dict[str, str] = {}
        self._commands: dict[str, asyncio.Task[None]] = {}
        self._session = LazySession(self._new_session)
        self._closing: asyncio.Task[None] | None = None

    def send(self, frame: bytes) -> None:
        """Translates a broker frame into legacy requests."""
        match from_client(frame):
            case Want() as want:
                self._wants[want.job_id] = want
                if want.service not in self._polls:
                    self._polls[want.service] = self._task(self._poll(want.service))
            case Unwant(job_id) | Decline(job_id):
                # An unused token expires on the server.
                self._wants.pop(job_id, None)
                self._tokens.pop(job_id, None)
            case Job(job_id) as job:
                self._commands[job_id] = self._task(self._run(job, self._tokens.pop(job_id)))
            case Cancel(job_id):
                if (command := self._commands.get(job_id)) is not None:
                    command.cancel()
            case Query() | None:
                pass

    def close(self) -> None:
        """Closes the connection. No callback is called afterwards."""
        self._on_message = _ignored
        if self._closing is None:
            self._closing = self._task(self._close())

    @property
    def is_closed(self) -> bool:
        """Whether `close` was called and has finished."""
        return self._closing is not None and self._closing.done()

    async def closed(self) -> None:
        """Waits until `close` has finished."""
        if self._closing is not None:
            await asyncio.wait([self._closing])

    async def _close(self) -> None:
        tasks = [*self._polls.values(), *self._commands.values()]
        for task in tasks:
            task.cancel()
        try:
            if tasks:
                await asyncio.wait(tasks)
        finally:
            await self._session.close()

    def _task(self, work: asyncio._CoroutineLike[None]) -> asyncio.Task[None]:
        return asyncio.get_running_loop().create_task(work)

    def _new_session(self) -> aiohttp.ClientSession:
        return aiohttp.ClientSession(
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=REQUEST_TIMEOUT_S),
            auto_decompress=False,
            connector=aiohttp.TCPConnector(ssl=self._tls or True),
        )

    def _next(self, service: str) -> Want | None:
        """Returns the want that gets the next token."""
        waiting = [want for want in self._wants.values() if want.service == service]
        return max(waiting, key=lambda want: want.priority, default=None)

    async def _poll(self, service: str) -> None:
        try:
            while self._next(service) is not None:
                status, token = await self._request_token(service)
                want = self._next(service)
                if token is not None and want is not None:
                    del self._wants[want.job_id]
                    self._tokens[want.job_id] = token
                    self._on_message(Offer(want.job_id))
                    continue
                if status == HTTPStatus.NOT_FOUND and want is not None:
                    del self._wants[want.job_id]
                    self._on_message(
                        Error(ErrorCode.UNKNOWN_SERVICE, "The exec server does not offer this service.", want.job_id)
                    )
                    continue
                await asyncio.sleep(POLL_S)
        finally:
            del self._polls[service]

    async def _request_token(self, service: str) -> tuple[int, str | None]:
        try:
            async with (
                timeouts.timeout(REQUEST_TIMEOUT_S),
                self._session.get().get(self._address.route(f"/token/{service}"), headers=self._headers) as response,
            ):
                if response.status != HTTPStatus.OK:
                    return response.status, None
                return response.status, str((await response.json())["token"])
        except aiohttp.ClientError, OSError, TimeoutError, ValueError, KeyError:
            return 0, None

    async def _run(self, job: Job, token: str) -> None:
        message: ServerMessage
        try:
            message = await self._put(job, token)
        except asyncio.CancelledError:
            message = Done(job.job_id, Receipt(ended_by=EndedBy.CANCELLED, error="It was cancelled by its caller."))
        except (aiohttp.ClientError, OSError, EOFError, msgspec.DecodeError) as error:
            broken = Receipt(
                ended_by=EndedBy.BROKEN,
                error=f"The request to the exec server failed: {describe_connection_error(error)}.",
            )
            message = Done(job.job_id, broken)
        finally:
            self._commands.pop(job.job_id, None)
        self._on_message(message)

    async def _put(self, job: Job, token: str) -> ServerMessage:
        if job.job.inputs or job.job.outputs:
            error = "The exec server is reached by the legacy protocol, which cannot carry named files."
            return Done(job.job_id, Receipt(ended_by=EndedBy.REFUSED, error=error))
        fields = msgspec.to_builtins(job.job)
        streams = fields.pop("stdin", None), fields.pop("stdout", None)
        query = {"token": token, "job": msgspec.json.encode(fields).decode()}
        body = None if streams[0] is None else self._fetch(streams[0])
        async with self._session.get().put(
            self._address.route("/job"),
            params=query,
            data=body,
            headers=self._headers | {"Accept": legacy_frames.MEDIA_TYPE},
        ) as response:
            if response.status == HTTPStatus.NOT_FOUND:
                return Error(ErrorCode.NO_OFFER, "Token not found", job.job_id)
            if response.status != HTTPStatus.OK:
                return Done(job.job_id, _failure_receipt(response.status, await response.read()))
            count, framed = 0, response.content_type == legacy_frames.MEDIA_TYPE

            async def output() -> AsyncIterator[bytes]:
                nonlocal count
                async for chunk in _framed_output(response.content) if framed else response.content.iter_any():
                    count += len(chunk)
                    yield chunk

            if streams[1] is None:
                async for _ in output():
                    pass  # The caller did not ask for the output.
            else:
                async with self._session.get().put(streams[1], data=output()) as upload:
                    upload.raise_for_status()
            if framed:
                return Done(job.job_id, msgspec.json.decode(await response.content.read(), type=Receipt))
            header = response.headers.get(RECEIPT_HEADER)
            receipt = Receipt(ended_by=EndedBy.EXIT, exit=0, bytes_out=count)
            return Done(job.job_id, receipt if header is None else msgspec.json.decode(header, type=Receipt))

    async def _fetch(self, url: str) -> AsyncIterator[bytes]:
        async with self._session.get().get(url) as response:
            response.raise_for_status()
            async for chunk in response.content.iter_any():
                yield chunk


async def _framed_output(body: aiohttp.StreamReader) -> AsyncIterator[bytes]:
    """Yields the output in a body of `legacy_frames`, and leaves the receipt unread."""
    while length := legacy_frames.LENGTH.unpack(await body.readexactly(legacy_frames.LENGTH.size))[0]:
        yield await body.readexactly(length)


def _failure_receipt(status: int, body: bytes) -> Receipt:
    try:
        return msgspec.json.decode(body, type=Receipt)
    except msgspec.DecodeError:
        text = " ".join(body.decode("utf-8", "replace").split())[:500]
        return Receipt(
            ended_by=EndedBy.REFUSED, error=f"The exec server answered {status}: {text}", retryable=status >= 500
        )


def _ignored(_message: ServerMessage) -> None:
    pass
