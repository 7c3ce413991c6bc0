"""The `turns` and `idle` workloads: fairness between two clients, and the cost of an exec server without work.

Both use a real `rota execserver` whose only service is `/bin/true`.
"""

import asyncio
import resource
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import psutil
from websockets.asyncio.client import ClientConnection, connect

from bench.machine import BackgroundLoad
from bench.report import NotMeasured, Sample
from bench.slots.workloads import TRUE
from rota.slots.messages import Error, Job, Offer, Query, Queued, Want, Work, encode, from_server


@asynccontextmanager
async def exec_server(folder: Path, *, slots: int) -> AsyncIterator[tuple[int, str]]:
    """Runs `rota execserver` and yields its process id and address."""
    config, address_file = folder / "fairness.toml", folder / "fairness-address"
    config.write_text(f"[waitgroups.default]\nprocesses = {slots}\n{TRUE}")
    address_file.unlink(missing_ok=True)
    argv = [sys.executable, "-m", "rota.cli.main", "execserver", "--config", str(config), "--port", "0"]
    process = await asyncio.create_subprocess_exec(
        *argv, "--address-file", str(address_file), stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.DEVNULL
    )
    try:
        while not (address_file.exists() and address_file.read_text().endswith("\n")):
            if process.returncode is not None:
                raise NotMeasured("the exec server did not start")
            await asyncio.sleep(0.05)
        yield process.pid, address_file.read_text().strip().partition("://")[2]
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()


async def measure(load: BackgroundLoad, backlog: int, folder: Path) -> list[Sample]:
    """Counts the grants to client A's backlog that one want of client B waits for, at equal and higher priority."""
    since, results = load.reading(), {}
    async with exec_server(folder, slots=1) as (_, address):
        for name, priority in (("fair", 0), ("urgent", 100)):
            results[name] = await _count_grants_ahead(address, backlog, priority)
    others = load.share(since)
    return [Sample(f"{name}.rota", value, others) for name, value in results.items()]


async def _count_grants_ahead(address: str, backlog: int, priority: int) -> float:
    url = f"ws://{address}/broker"
    async with connect(url, proxy=None, max_size=None) as a, connect(url, proxy=None) as b:
        for number in range(backlog):
            await a.send(encode(Want(f"a{number}", "true")), text=True)
        # A holds its first offer until B's want is queued, so that only later grants are counted.
        replies = [await _next(a, Offer, Queued) for _ in range(backlog)]
        offer = next(message for message in replies if isinstance(message, Offer))
        await b.send(encode(Want("b", "true", priority)), text=True)
        await _next(b, Queued)
        granted = 0

        async def serve(offer: Offer) -> None:
            nonlocal granted
            while True:
                await a.send(encode(Job(offer.job_id, Work())), text=True)
                offer = await _next(a, Offer)
                granted += 1

        serving = asyncio.create_task(serve(offer))
        try:
            await _next(b, Offer)
            return float(granted)
        finally:
            serving.cancel()
            await asyncio.wait({serving})


async def _next(client: ClientConnection, *types: type) -> Any:
    while not isinstance(message := from_server(await client.recv()), types):
        if isinstance(message, Error):
            raise NotMeasured(f"{message.code}: {message.message}")
    return message


async def idle(load: BackgroundLoad, seconds: float, folder: Path) -> list[Sample]:
    """Measures the frames received and the CPU used while idle, by the exec server, its descendants and a client."""
    async with (
        exec_server(folder, slots=2) as (pid, address),
        connect(f"ws://{address}/broker", proxy=None) as client,
    ):
        # Read the HELLO and the reply to a QUERY. After those the server has nothing more to send.
        await client.send(encode(Query()), text=True)
        for _ in range(2):
            await client.recv()
        since, before, frames = load.reading(), _cpu_s(pid), 0
        try:
            async with asyncio.timeout(seconds):
                while True:
                    await client.recv()
                    frames += 1
        except TimeoutError:
            pass
        spent_ms = (_cpu_s(pid) - before) / seconds * 1000
        others = load.share(since)
    return [Sample("idle.rota", spent_ms, others), Sample("frames.rota", float(frames), others)]


def _cpu_s(pid: int) -> float:
    server = psutil.Process(pid)
    own = resource.getrusage(resource.RUSAGE_SELF)
    times = [process.cpu_times() for process in [server, *server.children(recursive=True)]]
    return own.ru_utime + own.ru_stime + sum(each.user + each.system for each in times)
