"""The server side of the legacy protocol: `GET /token/{service}` reserves a slot, and `PUT /job` uses it.

It serves clients that do not support `/broker`. Each token is an ordinary broker connection for its lifetime. Its want
is granted immediately or not at all (503 while other wants are waiting), so it never overtakes a parked call. An unused
token is an offer that expires. The PUT's body is the command's input and the response is its output. A command that
fails after little output gets a 500 response with its receipt. Named files are not supported.

Only `main` uses this module. It can be deleted together with `rota.slots.client.io.legacy`.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Sequence
from typing import Final
from uuid import uuid4

import msgspec
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.routing import BaseRoute, Route
from starlette.types import Receive, Scope, Send

from rota.io.logs.log import get_logger
from rota.slots import legacy_frames
from rota.slots.io.pipe_server import Pipe, PipeError, Pipes
from rota.slots.messages import Done, Error, Job, Offer, Receipt, ServerMessage, Want, Work
from rota.slots.server.io.server import ExecServer

RECEIPT_HEADER: Final = "X-Rota-Receipt"
JOB_BYTES_MAX: Final = 256 * 1024
"""The size limit for the job in the query string. It is far more than proxies allow."""
BODY_CHUNKS_MAX: Final = 4
"""How many chunks of the request body are buffered for a slow command before the sender is blocked."""
HOST: Final = "127.0.0.1"
"""The command's pipes are on loopback, because this module relays between them and the request."""

log = get_logger("rota.execserver")


class _ResponseAborted(Exception):
    """Makes uvicorn close the connection without the final chunk. ASGI has no other way to abort a response."""


def _is_not_an_abort(record: logging.LogRecord) -> bool:
    return not (record.exc_info and isinstance(record.exc_info[1], _ResponseAborted))


class LegacyRoutes:
    """The two legacy routes and the outstanding tokens."""

    def __init__(self) -> None:
        logging.getLogger("uvicorn.error").addFilter(_is_not_an_abort)
        self._pipes = Pipes(HOST)
        self._tokens: dict[str, _Session] = {}
        self._server: ExecServer | None = None

    def routes(self, server: ExecServer) -> Sequence[BaseRoute]:
        """Returns the routes for a server. Pass this method to `ExecServer`."""
        self._server = server
        return (
            Route("/token/{service}", self._token, methods=["GET"]),
            Route("/job", _PutJob(self), methods=["PUT"]),
        )

    async def stop(self) -> None:
        """Stops the pipe server. Idempotent."""
        await self._pipes.stop()

    @property
    def server(self) -> ExecServer:
        """The exec server that serves the routes."""
        assert self._server is not None, "routes() must be called first"
        return self._server

    async def _token(self, request: Request) -> Response:
        if (refusal := self.server.refusal(request)) is not None:
            return refusal
        service = request.path_params["service"]
        broker = self.server.broker
        waitgroup = broker.rules.services.get(service)
        if waitgroup is None:
            return PlainTextResponse(f"There is no service {service[:80]} here.\n", 404)
        if len(broker.groups[waitgroup].book):
            return PlainTextResponse("Other calls are waiting for these slots.\n", 503)
        session = _Session(self.server, self._tokens)
        if not session.reserve(service):
            return PlainTextResponse("All slots are taken.\n", 503)
        return JSONResponse({"token": session.job_id})

    def take(self, token: str) -> _Session | None:
        """Consumes a token and returns its session, or `None` if the token is unknown."""
        return self._tokens.pop(token, None)

    async def pipes(self) -> Pipes:
        """Returns the pipe server, starting it if necessary."""
        await self._pipes.start()
        return self._pipes


class _Session:
    """A broker connection that lasts from the request for a token until the end of its command."""

    def __init__(self, server: ExecServer, tokens: dict[str, _Session]) -> None:
        self.job_id = uuid4().hex
        self.ended = asyncio.Event()
        self.receipt: Receipt | None = None
        self._tokens = tokens
        self._driver = server.driver
        self._offered = False
        self._number = self._driver.join(self, counts=False)

    def reserve(self, service: str) -> bool:
        """Reserves a slot if one is free immediately. Returns whether it did."""
        self._driver.receive(self._number, Want(self.job_id, service))
        if self._offered:
            self._tokens[self.job_id] = self
        else:
            self.leave()
        return self._offered

    def begin(self, work: Work) -> None:
        """Starts the command."""
        self._driver.receive(self._number, Job(self.job_id, work))

    def leave(self) -> None:
        """Disconnects from the broker, which kills a running command. Idempotent."""
        self._tokens.pop(self.job_id, None)
        self._driver.leave(self._number)

    def deliver(self, message: ServerMessage) -> None:
        match message:
            case Offer():
                self._offered = True
            case Done(_, receipt):
                self.receipt = receipt
                self.ended.set()
            case Error():
                # The token expired before it was used.
                self.ended.set()
                asyncio.get_running_loop().call_soon(self.leave)
            case _:
                pass

    def close(self, _code: int, _reason: str) -> None:
        self.ended.set()
        asyncio.get_running_loop().call_soon(self.leave)


class _PutJob:
    """`PUT /job?token=…&job={…}` as a raw ASGI app, so that input and output can stream concurrently."""

    def __init__(self, legacy: LegacyRoutes) -> None:
        self._legacy = legacy

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        response = self._legacy.server.refusal(request)
        session = None
        if response is None:
            session = self._legacy.take(request.query_params.get("token", ""))
            if session is None:
                response = PlainTextResponse("Token not found\n", 404)
        if session is None:
            assert response is not None, "a request without a session has an error response"
            await response(scope, receive, send)
            return
        try:
            work = _work(request.query_params.get("job", "{}"))
        except msgspec.DecodeError as error:
            session.leave()
            await PlainTextResponse(f"The job is invalid: {error}.\n", 400)(scope, receive, send)
            return
        body = _Body(receive, session)
        pipes = await self._legacy.pipes()
        source = pipes.source(body.chunks()) if _has_body(request) else None
        sink = pipes.sink()
        try:
            stdin = None if source is None else source.url(HOST)
            session.begin(Work(work.args, stdin, sink.url(HOST), work.timeout_s, work.env))
            await self._respond(session, sink, scope, receive, send)
        finally:
            session.leave()
            await body.close()
            for pipe in (source, sink):
                if pipe is not None:
                    pipe.discard()

    async def _respond(self, session: _Session, sink: Pipe, scope: Scope, receive: Receive, send: Send) -> None:
        chunks = aiter(sink)
        first = asyncio.ensure_future(anext(chunks, None))
        ended = asyncio.ensure_future(session.ended.wait())
        try:
            await asyncio.wait({first, ended}, return_when=asyncio.FIRST_COMPLETED)
            if not first.done() and session.receipt is not None and not session.receipt.ok:
                first.cancel()
        finally:
            ended.cancel()
        framed = Request(scope).headers.get("accept") == legacy_frames.MEDIA_TYPE
        response_started = False

        async def send_body(body: bytes, *, more: bool) -> None:
            nonlocal response_started
            if not response_started:
                response_started = True
                headers = [(b"content-type", legacy_frames.MEDIA_TYPE.encode())] if framed else []
                await send({"type": "http.response.start", "status": 200, "headers": headers})
            await send({"type": "http.response.body", "body": body, "more_body": more})

        with contextlib.suppress(asyncio.CancelledError, PipeError):
            chunk = await first
            while chunk is not None:
                await send_body(legacy_frames.output_frame(chunk) if framed else chunk, more=True)
                chunk = await anext(chunks, None)
        await session.ended.wait()
        receipt = session.receipt
        if framed and receipt is not None and (response_started or receipt.ok):
            await send_body(legacy_frames.receipt_frame(receipt), more=False)
        elif not response_started:
            await _response_without_output(receipt)(scope, receive, send)
        elif receipt is not None and receipt.ok:
            await send_body(b"", more=False)
        else:
            # The final chunk is not sent, so the response cannot be mistaken for a complete one.
            log.info("legacy response aborted", ended_by=receipt and receipt.ended_by, exit=receipt and receipt.exit)
            raise _ResponseAborted


class _Body:
    """Reads the request body and watches for a disconnect, in one task."""

    def __init__(self, receive: Receive, session: _Session) -> None:
        self._queue: asyncio.Queue[bytes | None] = asyncio.Queue(BODY_CHUNKS_MAX)
        self._complete = False
        self._task = asyncio.create_task(self._read(receive, session))

    async def chunks(self) -> AsyncIterator[bytes]:
        while (chunk := await self._queue.get()) is not None:
            yield chunk
        if not self._complete:
            raise PipeError("the request broke off")

    async def close(self) -> None:
        self._task.cancel()
        await asyncio.wait([self._task])

    async def _read(self, receive: Receive, session: _Session) -> None:
        while True:
            event = await receive()
            if event["type"] == "http.disconnect":
                # The client that was waiting for the output has disconnected, so kill the command.
                session.leave()
                session.ended.set()
                await self._queue.put(None)
                return
            if event.get("body"):
                await self._queue.put(event["body"])
            if not event.get("more_body", False) and not self._complete:
                self._complete = True
                await self._queue.put(None)


def _has_body(request: Request) -> bool:
    return "transfer-encoding" in request.headers or request.headers.get("content-length", "0") != "0"


def _work(text: str) -> Work:
    if len(text) > JOB_BYTES_MAX:
        raise msgspec.DecodeError(f"it is longer than {JOB_BYTES_MAX:,} bytes")
    return msgspec.json.decode(text, type=Work)


def _response_without_output(receipt: Receipt | None) -> Response:
    if receipt is None:
        return PlainTextResponse("Token not found\n", 404)
    if receipt.ok:
        # A header has no room for stderr.
        short = msgspec.structs.replace(receipt, stderr="", stderr_truncated=bool(receipt.stderr))
        return Response(b"", 200, {RECEIPT_HEADER: msgspec.json.encode(short).decode()})
    return Response(msgspec.json.encode(receipt), 500, media_type="application/json")
