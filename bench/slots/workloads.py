"""The `commands` and `pipes` workloads and their baselines: running commands, and streaming data through one."""

import asyncio
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from bench.machine import BackgroundLoad
from bench.report import NotMeasured, Sample
from bench.slots.connection import Connection, open_connection
from rota.io.net.loopback import free_port
from rota.slots.digest import Digest
from rota.slots.io.pipe_server import Pipes
from rota.slots.messages import Done, Error, Job, Offer, Receipt, Want, Work, encode, from_server
from rota.slots.server.config import read_exec_config
from rota.slots.server.io.commands import Commands

TRUE: Final = '[services.true]\ncommand = ["/bin/true"]\n'
SLOTS: Final = 2
PARKED: Final = 6
"""The number of wants that the client keeps outstanding: enough that a free slot never waits for the network."""
CHUNK: Final = bytes(256 * 1024)
HOST: Final = "127.0.0.1"
NGINX: Final = """
{user} daemon off; worker_processes 1; pid {folder}/pid; error_log {folder}/error.log;
events {{ }}
http {{
    access_log off; sendfile on;
    client_body_temp_path {folder}/a; proxy_temp_path {folder}/b; fastcgi_temp_path {folder}/c;
    uwsgi_temp_path {folder}/d; scgi_temp_path {folder}/e;
    server {{ listen {host}:{origin}; root {folder}/files; }}
    server {{ listen {host}:{proxy}; location / {{ proxy_pass http://{host}:{origin}; proxy_max_temp_file_size 0; }} }}
}}
"""


async def commands(load: BackgroundLoad, count: int, folder: Path) -> list[Sample]:
    """Runs `/bin/true` `count` times in two slots, calling the command runner directly, without a WebSocket."""
    waiting: dict[str, asyncio.Future[Receipt]] = {}

    def ended(job_id: str, receipt: Receipt) -> None:
        waiting.pop(job_id).set_result(receipt)

    runner = Commands(read_exec_config(TRUE).services, ended=ended, scratch=folder)

    async def run_command(job_id: str) -> None:
        future = waiting[job_id] = asyncio.get_running_loop().create_future()
        runner.start(job_id, "true", Work())
        receipt = await future
        if not receipt.ok:
            raise NotMeasured(f"/bin/true failed: {receipt}")

    async def slot(number: int, share: int) -> None:
        for turn in range(share):
            await run_command(f"{number}-{turn}")

    await asyncio.gather(*(slot(number, 20) for number in range(SLOTS)))
    since, started_at = load.reading(), time.perf_counter()
    await asyncio.gather(*(slot(number, count // SLOTS) for number in range(SLOTS)))
    rate, others = count / (time.perf_counter() - started_at), load.share(since)
    await runner.stop()
    return [Sample("commands.rota", rate, others)]


async def cycles(load: BackgroundLoad, count: int, folder: Path) -> list[Sample]:
    """Runs `/bin/true` `count` times through `rota execserver`, with a full WANT to DONE cycle for each."""
    config, address_file = folder / "exec.toml", folder / "address"
    config.write_text(f"[waitgroups.default]\nprocesses = {SLOTS}\n{TRUE}")
    argv = [sys.executable, "-m", "rota.cli.main", "execserver", "--config", str(config), "--port", "0"]
    address_file.unlink(missing_ok=True)
    server = await asyncio.create_subprocess_exec(*argv, "--address-file", str(address_file), stdout=subprocess.DEVNULL)
    try:
        while not address_file.exists():
            if server.returncode is not None:
                raise NotMeasured("the exec server did not start")
            await asyncio.sleep(0.05)
        host, _, port = address_file.read_text().strip().partition("://")[2].rpartition(":")
        with open_connection(host, int(port)) as connection:
            _cycle(connection, 40, "warm")
            since, started_at = load.reading(), time.perf_counter()
            _cycle(connection, count, "job")
            rate, others = count / (time.perf_counter() - started_at), load.share(since)
    finally:
        if server.returncode is None:
            server.terminate()
        await server.wait()
    return [Sample("cycles.rota", rate, others)]


def _cycle(connection: Connection, count: int, name: str) -> None:
    def want(number: int) -> None:
        if number < count:
            connection.send(encode(Want(f"{name}-{number}", "true")))

    for number in range(PARKED):
        want(number)
    ended = 0
    while ended < count:
        for frame in connection.exchange():
            match from_server(frame):
                case Offer(job_id):
                    connection.send(encode(Job(job_id, Work())))
                case Done(job_id, receipt):
                    if not receipt.ok:
                        raise NotMeasured(f"/bin/true failed: {receipt}")
                    want(ended + PARKED)
                    ended += 1
                case Error(code, message):
                    raise NotMeasured(f"{code}: {message}")


async def spawns(load: BackgroundLoad, count: int, concurrency: int) -> list[Sample]:
    """The baseline for commands: spawns `/bin/true` with `subprocess`, `concurrency` processes at a time."""
    since, started_at = load.reading(), time.perf_counter()
    running: list[subprocess.Popen[bytes]] = []
    for _ in range(count):
        running.append(subprocess.Popen(["/bin/true"]))  # noqa: ASYNC220 - nothing else runs
        if len(running) == concurrency:
            running.pop(0).wait()
    for process in running:
        process.wait()
    rate = count / (time.perf_counter() - started_at)
    return [Sample(f"commands.bare{concurrency}", rate, load.share(since))]


async def pipes(load: BackgroundLoad, count: int, folder: Path) -> list[Sample]:
    """Streams `count` bytes through `cat`, run by another process, and back. Checks the length and the digest."""
    server = Pipes(HOST)
    await server.start()
    host = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "bench.slots.host", str(folder), stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    assert host.stdin is not None
    assert host.stdout is not None
    try:
        for size in (len(CHUNK), count):  # The first iteration is a warm-up.
            source, sink = server.source(_chunks(size)), server.sink()
            since, started_at = load.reading(), time.perf_counter()
            host.stdin.write(encode(Job("job", Work(stdin=source.url(HOST), stdout=sink.url(HOST)))) + b"\n")
            received, digest = 0, Digest()
            async for chunk in sink:
                received += len(chunk)
                digest.update(chunk)
            done = from_server(await host.stdout.readline())
            rate, others = received / (time.perf_counter() - started_at), load.share(since)
            if not isinstance(done, Done) or not done.receipt.ok or done.receipt.digest != digest.text:
                raise NotMeasured(f"the stream was incomplete or corrupted: {done}")
    finally:
        host.stdin.close()
        await host.wait()
        await server.stop()
    return [Sample("pipes.rota", rate / 2**20, others)]


async def curl(load: BackgroundLoad, count: int, folder: Path) -> list[Sample]:
    """The baseline for pipes: curl downloads a file of `count` bytes from nginx through an nginx proxy."""
    with _nginx(folder, count) as port:
        argv = ["curl", "-sf", "-o", os.devnull, f"http://{HOST}:{port}/file"]
        for _ in range(2):  # The first download loads the file into the page cache.
            since, started_at = load.reading(), time.perf_counter()
            process = await asyncio.create_subprocess_exec(*argv)
            if await process.wait():
                raise NotMeasured("curl could not download the file")
            rate = count / (time.perf_counter() - started_at)
    return [Sample("pipes.curl", rate / 2**20, load.share(since))]


async def _chunks(count: int) -> AsyncIterator[bytes]:
    for offset in range(0, count, len(CHUNK)):
        yield CHUNK[: count - offset]


@contextmanager
def _nginx(folder: Path, count: int) -> Iterator[int]:
    program = shutil.which("nginx", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
    if program is None or shutil.which("curl") is None:
        raise NotMeasured("nginx or curl is not installed")
    (folder / "files").mkdir(exist_ok=True)
    os.truncate(os.open(folder / "files" / "file", os.O_CREAT | os.O_WRONLY), count)
    origin, proxy = free_port(), free_port()
    user = "user root;" if os.geteuid() == 0 else ""  # The nginx workers must be able to read our directory.
    (folder / "nginx.conf").write_text(NGINX.format(folder=folder, user=user, host=HOST, origin=origin, proxy=proxy))
    process = subprocess.Popen([program, "-c", folder / "nginx.conf"])
    try:
        for port in (origin, proxy):
            _wait_for(port, process)
        yield proxy
    finally:
        process.terminate()
        process.wait()


def _wait_for(port: int, process: subprocess.Popen[bytes]) -> None:
    for _ in range(500):
        if process.poll() is not None:
            raise NotMeasured("nginx exited during startup")
        try:
            socket.create_connection((HOST, port), 1).close()
        except OSError:
            time.sleep(0.01)
        else:
            return
    raise NotMeasured("nginx did not answer")
