"""Compares full WANT, OFFER, JOB, DONE cycles through an exec server with the round trips of an echo endpoint.

Both run in the same server process and on the same stack, with equal connection counts, concurrency and frame sizes. A
cycle is two round trips. The client does as little work per frame as possible.
"""

import asyncio
import statistics
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Final

from websockets.asyncio.client import ClientConnection, connect

from bench.machine import BackgroundLoad
from bench.report import Sample

CONNECTIONS: Final = 4
IN_FLIGHT: Final = 32
"""The number of concurrent cycles or round trips on each connection."""
SLOTS: Final = CONNECTIONS * IN_FLIGHT
"""Enough slots to grant every want immediately, so that a cycle consists of exactly four frames."""
SLOTS_FEW: Final = SLOTS // 4
"""Few enough slots that the measured clients always have wants queued. Their wants have a higher priority than the
parked ones, so the result reflects the depth of the queue and not the other client's share of the slots.
"""
PARKED: Final = 10_000
ECHOED: Final = '{"type":"WANT","job_id":"0123456789abcdef0123456789abcdef","service":"cut","priority":10}'
OFFER: Final = '{"type":"OFFER","job_id":"'
DONE: Final = '{"type":"DONE","job_id":"'
QUEUED: Final = '{"type":"QUEUED"'
Work = Callable[[ClientConnection, str, list[float]], Awaitable[None]]


@asynccontextmanager
async def host(slots: int) -> AsyncIterator[int]:
    """Runs the server in a separate process and yields its port."""
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "bench.slots.grant_host",
        str(slots),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    assert process.stdin is not None and process.stdout is not None
    try:
        yield int(await process.stdout.readline())
    finally:
        process.stdin.close()
        await process.wait()


async def measure(load: BackgroundLoad, seconds: float) -> list[Sample]:
    """Measures round trips and cycles per second, and the median cycle time with and without parked wants."""
    since = load.reading()
    async with host(SLOTS) as port:
        echoes = await _run_clients(port, "echo", _echo, seconds)
        cycles = await _run_clients(port, "broker", _cycle, seconds)
    async with host(SLOTS_FEW) as port:
        without_parked = await _run_clients(port, "broker", _cycle, seconds)
        async with _parked(port):
            with_parked = await _run_clients(port, "broker", _cycle, seconds)
    results = {
        "echo": len(echoes) / seconds,
        "cycles": len(cycles) / seconds,
        "cycles_line": len(without_parked) / seconds,
        "p50": statistics.median(without_parked) * 1000,
        "p50_parked": statistics.median(with_parked) * 1000,
        "cycles_parked": len(with_parked) / seconds,
    }
    others = load.share(since)
    return [Sample(f"grants.{key}", value, others) for key, value in results.items()]


async def _run_clients(port: int, path: str, work: Work, seconds: float) -> list[float]:
    """Runs `work` on every connection for `seconds`. Returns the duration of each operation that completed."""
    durations: list[float] = []

    async def run_client(name: str) -> None:
        async with client(port, path) as websocket:
            try:
                async with asyncio.timeout(seconds):
                    await work(websocket, name, durations)
            except TimeoutError:
                websocket.transport.abort()

    async with asyncio.TaskGroup() as group:
        for number in range(CONNECTIONS):
            group.create_task(run_client(f"c{number}"))
    return durations


def client(port: int, path: str) -> connect:
    """Returns a connection without compression, pings or flow control."""
    return connect(f"ws://127.0.0.1:{port}/{path}", proxy=None, compression=None, ping_interval=None, max_queue=None)


async def _echo(websocket: ClientConnection, _name: str, durations: list[float]) -> None:
    sent = [time.perf_counter() for _ in range(IN_FLIGHT)]
    for _ in sent:
        await websocket.send(ECHOED)
    while True:
        for number in range(IN_FLIGHT):
            await websocket.recv()
            now = time.perf_counter()
            durations.append(now - sent[number])
            sent[number] = now
            await websocket.send(ECHOED)


async def _cycle(websocket: ClientConnection, name: str, durations: list[float]) -> None:
    sent: dict[str, float] = {}
    number = 0

    async def want() -> None:
        nonlocal number
        number += 1
        job_id = f"{name}-{number:030d}"
        sent[job_id] = time.perf_counter()
        await websocket.send(f'{{"type":"WANT","job_id":"{job_id}","service":"cut","priority":10}}')

    for _ in range(IN_FLIGHT):
        await want()
    while True:
        frame = await websocket.recv()
        assert isinstance(frame, str)
        if frame.startswith(OFFER):
            await websocket.send(f'{{"type":"JOB","job_id":"{frame[len(OFFER) : -2]}","job":{{"args":["-y"]}}}}')
        elif frame.startswith(DONE):
            rest = frame[len(DONE) :]
            durations.append(time.perf_counter() - sent.pop(rest[: rest.index('"')]))
            await want()


@asynccontextmanager
async def _parked(port: int) -> AsyncIterator[None]:
    """Keeps many low-priority wants queued, from a client that uses each slot as soon as it is offered."""
    async with client(port, "broker") as websocket:
        # The client holds its first offers unanswered. That occupies all slots, so its other wants are queued.
        all_queued = asyncio.Event()
        serving = asyncio.create_task(_serve(websocket, all_queued))
        for number in range(PARKED + SLOTS_FEW):
            await websocket.send(f'{{"type":"WANT","job_id":"p{number}","service":"cut"}}')
        await all_queued.wait()
        try:
            yield
        finally:
            serving.cancel()
            await asyncio.wait({serving})
            websocket.transport.abort()


async def _serve(websocket: ClientConnection, all_queued: asyncio.Event) -> None:
    queued, held = 0, []
    while True:
        frame = await websocket.recv()
        assert isinstance(frame, str)
        if frame.startswith(OFFER):
            held.append(frame[len(OFFER) : -2])
        elif frame.startswith(DONE):
            rest = frame[len(DONE) :]
            await websocket.send(f'{{"type":"WANT","job_id":"{rest[: rest.index(chr(34))]}","service":"cut"}}')
        elif frame.startswith(QUEUED):
            queued += 1
            if queued == PARKED:
                all_queued.set()
        if all_queued.is_set():
            for job_id in held:
                await websocket.send(f'{{"type":"JOB","job_id":"{job_id}","job":{{}}}}')
            held.clear()
