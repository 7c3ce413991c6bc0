"""The caller gets all that a command wrote, however it ended, or else an error."""

import asyncio
import json
import logging
import random
import socket
from pathlib import Path
from urllib.parse import urlsplit

import aiohttp
import pytest

from rota.errors import ExecFailed
from rota.interfaces.commands import Call
from rota.io.run_command import run_buffered
from rota.slots.client.io import call as call_module
from rota.slots.digest import digest_of
from rota.slots.messages import Receipt
from tests.integration.slots.exec_stand_in import StandIn
from tests.integration.slots.real_exec_server import real_exec_server
from tests.integration.slots.test_cli_exec import run
from tests.integration.slots.test_legacy import client_of, token_of, until

SHELL = 'command = ["/bin/sh", "-c", "{code}"]\nargs = { code = "argument" }\nenv = { PATH = "/usr/bin:/bin" }\n'
SERVICES = f"""
[services.sh]
{SHELL}
[services.lenient]
{SHELL}success_codes = [0, 3]
[services.small]
{SHELL}stdout_max = 100_000
stderr_max = 1000
"""
DATA = random.Random(1).randbytes(3_000_000)
either_protocol = pytest.mark.parametrize("old", [False, True], ids=["broker", "legacy"])


@pytest.mark.ci
@either_protocol
async def test_all_output_of_a_failed_command_is_returned(old):
    async with real_exec_server(SERVICES, old=old) as server, client_of(server) as client:
        for ending, exit, signal in (("exit 3", 3, None), ("kill -KILL $$", None, "SIGKILL")):
            for size in (0, 10, 4000, 4001, 200_000, len(DATA)):
                done = await run_buffered(client, Call("sh", [f"cat; {ending}"], DATA[:size], check=False))
                assert (done.receipt.exit, done.receipt.signal, done.receipt.ok) == (exit, signal, False)
                assert digest_of(done.output) == digest_of(DATA[:size]), (ending, size, len(done.output))


@pytest.mark.parametrize("size", [10, 200_000])
async def test_all_output_up_to_a_timeout_is_returned(size):
    # However late the timeout finds the command, it writes more while it is being terminated.
    code = f"trap 'head -c {size} /dev/zero; exit' TERM; head -c {size} /dev/zero; sleep 600 & wait"
    async with real_exec_server(SERVICES) as server, client_of(server) as client:
        done = await run_buffered(client, Call("sh", [code], check=False, timeout_s=1))
    assert (done.receipt.ended_by, done.receipt.dropped_bytes) == ("timeout", 0)
    assert done.output == bytes(done.receipt.bytes_out)


async def test_a_checked_stream_raises_after_its_last_byte():
    received = bytearray()
    async with real_exec_server(SERVICES) as server, client_of(server) as client:
        with pytest.raises(ExecFailed, match="status 3"):
            async with client.exec(Call("sh", ["cat; exit 3"], DATA)) as call:
                async for chunk in call.stdout:
                    received += chunk
                    await asyncio.sleep(0.005)
    assert digest_of(received) == digest_of(DATA)


async def test_output_that_was_cut_short_is_dropped_and_the_receipt_says_why():
    def breaks():
        yield DATA
        raise OSError("the disk is gone")

    async with real_exec_server(SERVICES) as server, client_of(server) as client:
        for call, ended_by in (
            (Call("small", ["head -c 50000; sleep 0.1; cat"], DATA, check=False), "output"),
            (Call("sh", ["cat"], breaks(), check=False), "broken"),
        ):
            done = await run_buffered(client, call)
            assert done.receipt.ended_by == ended_by
            assert len(done.output) in (0, done.receipt.bytes_out)
        async with client.exec(Call("small", ["cat"], DATA, check=False)) as run:
            count = sum([len(chunk) async for chunk in run.stdout])
        assert run.receipt.bytes_out - count == run.receipt.dropped_bytes > 0


async def test_output_that_its_receipt_has_overtaken_is_still_returned(monkeypatch):
    async def late(streams, _args):
        urls.append(urlsplit(streams.job.job.stdout))
        return Receipt(ended_by="exit", exit=3, bytes_out=5000, digest=digest_of(DATA[:5000]))

    urls = []
    async with StandIn({"late": late}) as server, client_of(server) as client:
        async with client.exec(Call("late", check=False)) as call:
            await until(lambda: call.has_ended, "the receipt has arrived")
            with socket.create_connection((urls[0].hostname, urls[0].port)) as pipe:
                head = f"PUT {urls[0].path} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1388\r\n"
                pipe.sendall(head.encode() + DATA[:5000] + b"\r\n")
            assert b"".join([chunk async for chunk in call.stdout]) == DATA[:5000]
        monkeypatch.setattr(call_module, "LATE_OUTPUT_S", 0.05)
        with pytest.raises(ExecFailed, match="output is incomplete"):
            await run_buffered(client, Call("late", check=False))


async def test_a_short_binary_output_that_an_older_server_garbles_is_dropped():
    async def garbles(_streams, _args):
        return Receipt(ended_by="exit", exit=3, stdout_prefix="\ufffd", bytes_out=1, digest=digest_of(b"\xff"))

    async with StandIn({"garbles": garbles}) as server, client_of(server) as client:
        done = await run_buffered(client, Call("garbles", check=False))
    assert (done.output, done.receipt.exit, done.receipt.dropped_bytes) == (b"", 3, 1)


async def test_reading_a_cancelled_call_raises_even_without_check():
    async with real_exec_server(SERVICES) as server, client_of(server) as client:
        with pytest.raises(ExecFailed, match="cancelled"):
            async with client.exec(Call("sh", ["yes"], check=False)) as call:
                async for _ in call.stdout:
                    call.cancel()


async def test_output_that_an_older_server_drops_raises_even_without_check():
    async def drops(_streams, _args):
        return Receipt(ended_by="exit", exit=3, stdout_prefix="x" * 4000, bytes_out=200_000, dropped_bytes=196_000)

    async with StandIn({"drops": drops}) as server, client_of(server) as client:
        with pytest.raises(ExecFailed, match=r"status 3\. Its output is incomplete"):
            await run_buffered(client, Call("drops", check=False))


@pytest.mark.ci
@either_protocol
async def test_a_declared_exit_status_is_a_success(old):
    async with real_exec_server(SERVICES, old=old) as server, client_of(server) as client:
        for size in (0, 10, 200_000):
            done = await run_buffered(client, Call("lenient", ["cat; echo careful >&2; exit 3"], DATA[:size]))
            assert (done.receipt.ok, done.receipt.exit, done.receipt.stderr) == (True, 3, "careful\n")
            assert done.output == DATA[:size]
        for code in ("exit 2", "kill -QUIT $$"):  # SIGQUIT is signal 3.
            with pytest.raises(ExecFailed):
                await run_buffered(client, Call("lenient", [f"ulimit -c 0; {code}"]))


async def test_a_plain_legacy_request_succeeds_with_a_declared_status_and_a_long_stderr():
    async with real_exec_server(SERVICES) as server, aiohttp.ClientSession() as session:
        for size in (0, 200_000):
            job = json.dumps({"args": [f"seq 9000 >&2; head -c {size} /dev/zero; exit 3"]})
            query = {"token": await token_of(session, server, "lenient"), "job": job}
            async with session.put(f"{server.address}/job", params=query) as response:
                assert (response.status, await response.read()) == (200, bytes(size))
            await until(lambda: server.broker.in_use == 0, "the slot is free")


async def test_a_plain_legacy_response_is_aborted_without_a_traceback(caplog):
    async with real_exec_server(SERVICES) as server, aiohttp.ClientSession() as session:
        job = json.dumps({"args": ["head -c 200000 /dev/zero; exit 3"]})
        query = {"token": await token_of(session, server, "sh"), "job": job}
        with pytest.raises(aiohttp.ClientPayloadError):
            async with session.put(f"{server.address}/job", params=query) as response:
                await response.read()
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []


async def test_a_long_stderr_is_cut_and_flagged():
    async with real_exec_server(SERVICES) as server, client_of(server) as client:
        whole = (await run_buffered(client, Call("sh", ["seq 1000 >&2"]))).receipt
        cut = (await run_buffered(client, Call("small", ["seq 1000 >&2"]))).receipt
    assert (whole.stderr.split(), whole.stderr_truncated) == ([str(n) for n in range(1, 1001)], False)
    assert (cut.stderr[:4], cut.stderr[-5:], cut.stderr_truncated) == ("1\n2\n", "1000\n", True)
    assert "2893 bytes cut" in cut.stderr


async def test_an_error_quotes_the_cause_as_well_as_its_consequences():
    code = "exec >&2; seq 50; echo 'offset 0x30: partial file'; seq -f 'Error in step %g' 50; exit 1"
    async with real_exec_server(SERVICES) as server, client_of(server) as client:
        with pytest.raises(ExecFailed, match=r"stderr: offset 0x30: partial file \|.*step 50$") as raised:
            await run_buffered(client, Call("sh", [code]))
    assert len(str(raised.value)) < 300


@pytest.mark.ci
async def test_rota_exec_passes_on_both_outputs_exactly_once(tmp_path: Path):
    async with real_exec_server(SERVICES) as server:
        failed = await run(server, "exec", "sh", "cat; seq 2 >&2; exit 3", data=DATA[:200_000])
        assert failed == (3, DATA[:200_000], "1\n2\n")
        status, out, err = await run(server, "exec", "small", "seq 1000 >&2; echo fine")
        assert (status, out) == (0, b"fine\n")
        assert "1000\nrota: The middle of stderr was cut" in err
        target = tmp_path / "out"
        assert await run(server, "exec", "lenient", "echo kept; exit 3", "-o", str(target)) == (0, b"", "")
        assert target.read_text() == "kept\n"


async def test_rota_exec_does_not_take_standard_output_for_a_file():
    async with real_exec_server(SERVICES) as server:
        assert await run(server, "exec", "sh", "echo here", "-o", "-") == (0, b"here\n", "")
        status, _, err = await run(server, "exec", "sh", "true", "--file-out", "x=/dev/stdout")
    assert status != 0
    assert "name a file" in err
