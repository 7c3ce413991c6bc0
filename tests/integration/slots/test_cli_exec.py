"""`rota exec` and `rota slots`, run as a person or script would run them."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from rota.cli.slots.unclaimed import CACHE_S, UnclaimedCounter
from rota.interfaces.commands import Call, ExecCapacity, KindShare
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.fleet.capacity_report import ServerFacts
from rota.queue.fleet.servers import Server
from rota.queue.io.store import Store
from rota.queue.job import NewJob
from rota.settings import Settings
from rota.slots.messages import Receipt
from tests.integration import loaded
from tests.integration.programs import ROTA, clean_environment
from tests.integration.slots.exec_stand_in import StandIn, Streams, cat, fail, hang, say
from tests.integration.slots.real_exec_server import real_exec_server

WAIT_S = 120.0


async def flood(streams: Streams, _args: Any) -> Receipt | None:
    async def lines() -> AsyncIterator[bytes]:
        while True:
            yield b"y\n" * 1000

    assert streams.job.job.stdout is not None
    await streams.session.put(streams.job.job.stdout, data=lines())
    return None


@pytest.fixture
async def server() -> AsyncIterator[StandIn]:
    async with StandIn({"cat": cat, "say": say, "fail": fail, "hang": hang, "flood": flood}) as stand_in:
        yield stand_in


def environment(server: StandIn | None) -> dict[str, str]:
    more = {"PYTHONPATH": os.environ.get("PYTHONPATH", "")}
    if server is not None:
        more["ROTA_EXEC_ADDRESSES"] = f"127.0.0.1:{server.port}"
    return clean_environment(more)


@asynccontextmanager
async def served(dsn: str, **services: str) -> AsyncIterator[Store]:
    """Yields a store in which a worker has reported the service that each kind needs."""
    database = Database(Target(dsn), size=1)
    shares = {kind: KindShare((service,), (service,), 3) for kind, service in services.items()}
    worker = Server(Holder("web:1:aa"), "web", 1, "1", "all", kinds=dict.fromkeys(services, 9), passes={})
    store = Store(database)
    await store.serve(worker, running={}, facts=ServerFacts(exec=ExecCapacity(1, shares)))
    yield store
    await database.stop()


async def start(server: StandIn | None, *args: str, stdin: int | None = subprocess.DEVNULL) -> Process:
    return await asyncio.create_subprocess_exec(
        *ROTA, *args, env=environment(server), stdin=stdin, stdout=PIPE, stderr=PIPE
    )


async def run(server: StandIn | None, *args: str, data: bytes | None = None) -> tuple[int, bytes, str]:
    stdin = subprocess.DEVNULL if data is None else PIPE
    starting = asyncio.to_thread(loaded.Process, [*ROTA, *args], cwd=Path.cwd(), env=environment(server), stdin=stdin)
    with await starting as process:
        try:
            out, err = await asyncio.to_thread(process.communicate, data, WAIT_S)
        finally:
            process.kill()
    return process.returncode, out, err.decode()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("words", "passed"),
    [
        ("say -show_format", "-show_format"),
        ("say -of json -ignore_loop 0 -ix -o=x -h", "-of json -ignore_loop 0 -ix -o=x -h"),
        ("say --out x --input-format=y --time 3 - -1", "--out x --input-format=y --time 3 - -1"),
        ("say a --priority -3 b --wait=1m c", "a b c"),
        ("--priority 3 -i- say -vo", "-vo"),
        ("say a -- -o b -- --help", "a -o b -- --help"),
        ("-- say --wait", "--wait"),
    ],
)
async def test_words_after_the_service_are_its_own_unless_they_are_exactly_an_option(
    server: StandIn, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: str, passed: str
) -> None:
    monkeypatch.chdir(tmp_path)
    assert await run(server, "exec", *words.split()) == (0, passed.encode(), "")
    assert os.listdir() == []


@pytest.mark.parametrize(
    ("words", "message"),
    [("--priorty 3 say", "No such option '--priorty'"), ("say x -o", "Option '-o' requires an argument")],
)
async def test_a_mistake_in_the_options_of_rota_exec_is_named(server: StandIn, words: str, message: str) -> None:
    status, out, err = await run(server, "exec", *words.split())
    assert (status, out) == (2, b"")
    assert message in err


@pytest.mark.ci
async def test_input_and_output_stream_like_those_of_a_local_command(server: StandIn, tmp_path: Path) -> None:
    data = os.urandom(3_000_000)
    assert await run(server, "exec", "cat", data=data) == (0, data, "")
    source, target = tmp_path / "in", tmp_path / "out"
    source.write_bytes(data)
    for args in (["-i", str(source)], [str(source)]):
        assert await run(server, "exec", "cat", *args, "-o", str(target)) == (0, b"", "")
        assert target.read_bytes() == data
        assert target.stat().st_mode & 0o777 != 0o600
        target.unlink()
    assert list(tmp_path.iterdir()) == [source], "nothing half-written stays"


async def test_unknown_options_are_passed_to_the_service(server: StandIn) -> None:
    assert await run(server, "exec", "say", "--height", "720", "x") == (0, b"--height 720 x", "")


async def test_a_last_argument_too_long_for_a_file_name_is_an_argument(server: StandIn) -> None:
    assert await run(server, "exec", "say", "word " * 100) == (0, b"word " * 100, "")


@pytest.mark.parametrize("name", ["out", "o" * 255], ids=["short", "the longest name"])
async def test_a_replaced_output_file_keeps_its_mode(server: StandIn, tmp_path: Path, name: str) -> None:
    target = tmp_path / name
    target.touch(0o600)
    assert await run(server, "exec", "say", "secret", "-o", str(target)) == (0, b"", "")
    assert (target.read_text(), target.stat().st_mode & 0o777) == ("secret", 0o600)


async def test_a_failed_command_sets_the_exit_status_and_leaves_no_file(server: StandIn, tmp_path: Path) -> None:
    target = tmp_path / "out"
    status, out, err = await run(server, "exec", "fail", "-o", str(target))
    assert (status, out, err) == (3, b"{", "no such codec\n")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
async def test_ctrl_c_cancels_the_command(server: StandIn, number: signal.Signals) -> None:
    process = await start(server, "exec", "hang")
    await server.until(lambda: server.running)
    process.send_signal(number)
    async with asyncio.timeout(WAIT_S):
        await process.communicate()
    assert process.returncode == 128 + number
    await server.until(lambda: not server.running)


async def copying(server: StandIn, target: Path, *, hangup: signal.Handlers) -> Process:
    """Starts a command that waits for its input, with the given disposition for SIGHUP."""
    before = signal.signal(signal.SIGHUP, hangup)
    try:
        process = await start(server, "exec", "cat", "-o", str(target), stdin=PIPE)
    finally:
        signal.signal(signal.SIGHUP, before)
    await server.until(lambda: server.running)
    return process


@pytest.mark.ci
@pytest.mark.parametrize("numbers", [[signal.SIGHUP], [signal.SIGINT, signal.SIGTERM]], ids=["hangup", "two"])
async def test_signals_leave_no_partial_file(server: StandIn, tmp_path: Path, numbers: list[signal.Signals]) -> None:
    process = await copying(server, tmp_path / "out", hangup=signal.SIG_DFL)
    assert len(list(tmp_path.iterdir())) == 1
    for number in numbers:
        process.send_signal(number)
    status = await asyncio.wait_for(process.wait(), WAIT_S)
    await process.communicate()
    assert status - 128 in numbers
    assert list(tmp_path.iterdir()) == []


@pytest.mark.soak
async def test_sighup_is_ignored_under_nohup(server: StandIn, tmp_path: Path) -> None:
    process = await copying(server, tmp_path / "out", hangup=signal.SIG_IGN)
    process.send_signal(signal.SIGHUP)
    await asyncio.wait_for(process.communicate(b"all"), WAIT_S)
    assert (process.returncode, (tmp_path / "out").read_bytes()) == (0, b"all")


@pytest.mark.soak
async def test_a_killed_client_leaves_no_want_and_no_connection(server: StandIn) -> None:
    server.offering = False
    process = await start(server, "exec", "say", "x")
    await server.until(lambda: server.wants)
    process.kill()
    await process.communicate()
    await server.until(lambda: not server.wants and not server.connections)


async def test_no_slot_in_time_exits_with_75(server: StandIn) -> None:
    server.slots = 0
    status, _, err = await run(server, "exec", "say", "x", "--wait", "0.2")
    assert status == 75
    assert "every slot for say was taken for 0.2 s" in err


async def test_a_command_that_is_handed_back_exits_with_75() -> None:
    async def stopped(_streams: Streams, _args: Any) -> Receipt:
        return Receipt(ended_by="stopped", error="The exec server is stopping", retryable=True)

    async with StandIn({"say": stopped}) as server:
        status, _, err = await run(server, "exec", "say", "x")
    assert (status, err) == (75, "rota: say: The exec server is stopping\n")


@pytest.mark.ci
async def test_a_misspelled_service_is_reported_before_the_wait_times_out(server: StandIn) -> None:
    process = await start(server, "exec", "sya", "x", "--wait", "1000")
    assert process.stderr is not None
    async with asyncio.timeout(WAIT_S):
        line = (await process.stderr.readline()).decode()
    assert line.startswith("rota: waiting: no connected exec server offers sya (they offer cat, fail, ")
    process.send_signal(signal.SIGINT)
    async with asyncio.timeout(WAIT_S):
        assert (await process.communicate())[1] == b""
    assert process.returncode == 130


@pytest.mark.soak
async def test_a_missing_or_invalid_address_is_reported() -> None:
    status, _, err = await run(None, "exec", "say")
    assert status == 2
    assert "ROTA_EXEC_ADDRESSES" in err
    status, _, err = await run(None, "slots", "--exec-addresses", "ftp://x")
    assert status == 2
    assert "ftp" in err


@pytest.mark.ci
@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
async def test_a_terminal_shows_the_queue_position(server: StandIn) -> None:
    import pty

    server.offering = False
    ours, theirs = pty.openpty()
    process = await asyncio.create_subprocess_exec(
        *ROTA, "exec", "say", "x", env=environment(server), stdin=subprocess.DEVNULL, stdout=PIPE, stderr=theirs
    )
    os.close(theirs)
    shown = ""
    async with asyncio.timeout(WAIT_S):
        while "number 1 in the queue; starts in 1 to 2 s" not in shown:
            shown += (await asyncio.to_thread(os.read, ours, 4096)).decode()
        server.offering = True
        await server.offer_slots()
        out, _ = await process.communicate()
    os.close(ours)
    assert (process.returncode, out) == (0, b"x")


@pytest.mark.ci
@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
async def test_the_queue_position_includes_unclaimed_jobs_of_higher_priority(
    server: StandIn, migrated_dsn: str
) -> None:
    import pty

    async with served(migrated_dsn, voice="say", page="ocr") as store:
        await store.enqueue_many(
            [NewJob("voice", priority=2), NewJob("voice", priority=1), NewJob("voice"), NewJob("page", priority=2)]
        )
    server.offering = False
    for dsn, expected in (
        (migrated_dsn, "number 3 in the queue (2 unclaimed jobs before it)"),
        ("postgresql://127.0.0.1:9/none", "number 1 in the queue; starts in"),
    ):
        ours, theirs = pty.openpty()
        process = await asyncio.create_subprocess_exec(
            *ROTA,
            "exec",
            "say",
            "x",
            env={**environment(server), "ROTA_DSN": dsn},
            stdin=subprocess.DEVNULL,
            stdout=PIPE,
            stderr=theirs,
        )
        os.close(theirs)
        shown = ""
        async with asyncio.timeout(WAIT_S):
            while expected not in shown:
                shown += (await asyncio.to_thread(os.read, ours, 4096)).decode()
            process.send_signal(signal.SIGINT)
            await process.communicate()
        os.close(ours)
        assert process.returncode == 130


async def test_the_count_of_unclaimed_jobs_is_cached(migrated_dsn: str) -> None:
    """A terminal refreshes every second, and each query opens a connection."""
    now = 100.0
    counter = UnclaimedCounter(Settings(dsn=migrated_dsn), clock=lambda: now)
    call = Call("say", ())
    async with served(migrated_dsn, voice="say") as store:
        assert await counter.count(call) == 0
        await store.enqueue_many([NewJob("voice", priority=1)])
        now += CACHE_S - 0.1
        assert await counter.count(call) == 0
        now += 0.1
        assert await counter.count(call) == 1


@pytest.mark.ci
@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
async def test_a_terminal_shows_why_a_call_is_not_queued_anywhere(server: StandIn) -> None:
    import fcntl
    import pty
    import struct
    import termios

    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 60, 0, 0))
    process = await asyncio.create_subprocess_exec(
        *ROTA, "exec", "speech", env=environment(server), stdin=subprocess.DEVNULL, stdout=PIPE, stderr=theirs
    )
    os.close(theirs)
    shown = ""
    async with asyncio.timeout(WAIT_S):
        while shown.count("waiting: no connected exec server offers speech") < 2:
            shown += (await asyncio.to_thread(os.read, ours, 4096)).decode()
        process.send_signal(signal.SIGINT)
        await process.communicate()
    os.close(ours)
    assert max(map(len, shown.split("\r\x1b[K"))) == 59, "a wrapped line could not be overwritten"
    assert process.returncode == 130


@pytest.mark.ci
async def test_rota_slots_counts_unclaimed_jobs_if_there_is_a_database(server: StandIn, migrated_dsn: str) -> None:
    async with served(migrated_dsn, film="cat", page="ocr") as store:
        await store.enqueue_many([NewJob("film"), NewJob("film"), NewJob("page"), NewJob("film", delay_s=60.0)])
    async with real_exec_server() as real:
        args = [*ROTA, "slots", "--exec-addresses", f"127.0.0.1:{real.port}"]
        for dsn, expected in ((migrated_dsn, 2), ("postgresql://127.0.0.1:9/none", None)):
            process = await asyncio.create_subprocess_exec(
                *args, "--json", env={**environment(None), "ROTA_DSN": dsn}, stdin=subprocess.DEVNULL, stdout=PIPE
            )
            out, _ = await asyncio.wait_for(process.communicate(), WAIT_S)
            assert process.returncode == 0
            (status_json,) = json.loads(out)
            assert status_json.get("unclaimed", {}).get("all") == expected
            assert (status_json["draining"], status_json["jobs"], status_json["waitgroups"]["all"]["running"]) == (
                False,
                [],
                0,
            )


async def shell(server: StandIn, script: str) -> tuple[int | None, bytes, str]:
    """Runs a shell script in which `$rota` is the program."""
    process = await asyncio.create_subprocess_exec(
        "bash",
        "-c",
        script,
        env=environment(server) | {"rota": " ".join(ROTA)},
        stdin=subprocess.DEVNULL,
        stdout=PIPE,
        stderr=PIPE,
    )
    async with asyncio.timeout(WAIT_S):
        out, err = await process.communicate()
    return process.returncode, out, err.decode()


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("script", "status", "out"),
    [
        ("$rota exec cat <&-", 0, b""),
        ("$rota exec say x >&-", 0, b""),
        ("$rota exec fail 2>&-", 3, b"{"),
        ("$rota exec fail 2>/dev/full", 3, b"{"),
        ("$rota exec fail >/dev/full", 3, b""),
        ("$rota exec fail | true; exit ${PIPESTATUS[0]}", 3, b""),
        ("$rota --version <&- >&- 2>&-", 0, b""),
    ],
)
async def test_a_closed_or_full_standard_stream_does_not_change_the_status(
    server: StandIn, script: str, status: int, out: bytes
) -> None:
    found, written, err = await shell(server, script)
    assert (found, written) == (status, out), err


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("script", ["$rota exec flood | head -n 1", "$rota exec flood -o >(head -n 1)"])
async def test_a_reader_that_exits_ends_the_command_like_sigpipe(server: StandIn, script: str) -> None:
    status, out, err = await shell(server, f"{script}; status=${{PIPESTATUS[0]}}; wait; exit $status")
    assert (status, out, err) == (141, b"y\n", "")
    await server.until(lambda: not server.running)


@pytest.mark.ci
async def test_a_full_output_device_exits_with_1(server: StandIn) -> None:
    status, _, err = await shell(server, "$rota exec say x > /dev/full")
    assert status == 1
    assert "No space left" in err


async def test_input_and_output_paths_are_validated_before_the_command_runs(server: StandIn, tmp_path: Path) -> None:
    for target, expected in ((tmp_path, "is a folder"), (tmp_path / "none" / "out", "There is no folder")):
        status, _, err = await run(server, "exec", "hang", "-o", str(target))
        assert status == 2
        assert expected in err
    status, _, err = await run(server, "exec", "cat", "-i", "/dev/null")
    assert status == 2
    assert "not a regular file" in err
    assert not server.wants


async def test_an_output_may_be_a_pipe_or_a_link(server: StandIn, tmp_path: Path) -> None:
    pipe, link = tmp_path / "pipe", tmp_path / "link"
    os.mkfifo(pipe)
    link.symlink_to("real")
    reading = asyncio.create_task(asyncio.to_thread(pipe.read_bytes))
    assert (await run(server, "exec", "say", "x", "-o", str(pipe)))[0] == 0
    assert (await reading, pipe.is_fifo()) == (b"x", True)
    assert (await run(server, "exec", "say", "y", "-o", str(link)))[0] == 0
    assert ((tmp_path / "real").read_bytes(), link.is_symlink()) == (b"y", True)
