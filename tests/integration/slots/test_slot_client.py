"""The exec client against a stand-in server that can misbehave: calls, streams and faults."""

import asyncio
import io
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from rota.errors import ExecFailed, ExecLost, ExecRefused, ExecStopped, NoSlot
from rota.interfaces.commands import Call
from rota.interfaces.machines import Attempt
from rota.io.run_command import run_buffered
from rota.slots.client.address import Address
from rota.slots.client.io.client import ClientOptions, SlotClient
from rota.slots.messages import Cancel, Decline, EndedBy, Job, Receipt, Unwant, Want
from rota.slots.server.io.server import ExecServer
from rota.worker.completions.raised import postponement
from tests.integration.slots.exec_stand_in import StandIn, Streams, cat, fail, hang, say
from tests.integration.slots.real_exec_server import real_exec_server

COMMANDS = {"cat": cat, "say": say, "fail": fail, "hang": hang}


@asynccontextmanager
async def client_of(*servers: StandIn | ExecServer, **options: Any) -> AsyncIterator[SlotClient]:
    addresses = tuple(Address("127.0.0.1", server.port) for server in servers)
    client = SlotClient(ClientOptions(addresses, **options))
    client.start()
    try:
        async with asyncio.timeout(60):
            yield client
    finally:
        await client.stop()


async def run(client: SlotClient, service: str, *args: str, **options: Any) -> bytes:
    return (await run_buffered(client, Call(service, args, **options))).output


async def test_a_small_command_returns_its_output() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        done = await run_buffered(client, Call("say", ("hello", "there")))
        assert done.output == b"hello there"
        assert done.receipt.ok


async def test_output_false_creates_no_stream() -> None:
    async def quiet(streams: Streams, _args: Any) -> Receipt:
        assert streams.job.job.stdout is None
        return Receipt(ended_by=EndedBy.EXIT, exit=0, stdout_prefix="x", bytes_out=1, digest="of x")

    async with StandIn({"quiet": quiet, "fail": fail, "hang": hang}) as server, client_of(server) as client:
        done = await run_buffered(client, Call("quiet", output=False))
        assert (done.output, done.receipt.stdout_prefix) == (b"", "x")
        async with client.exec(Call("quiet", output=False)) as left_unread:
            pass
        assert left_unread.receipt.ok
        with pytest.raises(ExecFailed, match="no such codec"):
            await run(client, "fail", output=False)
        server.refuse_jobs = 1
        assert await run(client, "quiet", output=False) == b"", "its slot went to somebody else, and it waited again"
        lost = asyncio.create_task(run(client, "hang", output=False))
        await server.until(lambda: server.running)
        await server.crash()
        with pytest.raises(ExecLost):
            await lost


@pytest.mark.parametrize("old", [False, True])
async def test_a_real_command_can_write_output_that_is_not_streamed(old: bool) -> None:
    async with real_exec_server(old=old) as server, client_of(server) as client:
        done = await run_buffered(client, Call("cat", stdin=b"y" * 100_000, output=False))
        assert (done.output, done.receipt.bytes_out) == (b"", 100_000)


@pytest.mark.parametrize("kind", ["bytes", "path", "file", "chunks", "async chunks", "stream", "empty"])
async def test_stdin_accepts_every_source_of_bytes(kind: str, tmp_path: Path) -> None:
    data = bytes(range(256)) * 4000

    async def pieces() -> AsyncIterator[bytes]:
        for start in range(0, len(data), 100_000):
            yield data[start : start + 100_000]

    path = tmp_path / "in"
    path.write_bytes(data)
    # A single line that exceeds the stream's limit, so iterating over lines would fail.
    stream = asyncio.StreamReader(limit=1000)
    stream.feed_data(data.replace(b"\n", b"\r"))
    stream.feed_eof()
    stdin: Any = {
        "bytes": data,
        "path": path,
        "file": io.BytesIO(data),
        "chunks": [data[:7], data[7:]],
        "empty": b"",
        "async chunks": pieces(),
        "stream": stream,
    }[kind]
    expected = {"empty": b"", "stream": data.replace(b"\n", b"\r")}.get(kind, data)
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        assert await run(client, "cat", stdin=stdin) == expected


async def test_an_invalid_call_does_not_affect_other_calls() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client, client.exec(Call("hang")) as other:
        await other.started()
        for wrong in (Call("say", ["\ud800"]), Call("say", [float("nan")]), Call("say", priority=2**40)):
            with pytest.raises(ExecRefused):
                await run_buffered(client, wrong)
        assert (await run_buffered(client, Call("say", ["hello"], tenant="t" * 500))).output == b"hello"
        assert not other.has_ended
        assert len(server.connections) == 1
        other.cancel()


async def test_a_failing_input_is_reported_with_its_cause(tmp_path: Path) -> None:
    def failing() -> Iterator[bytes]:
        yield b"x" * 10_000
        raise ValueError("of the caller")

    async with real_exec_server() as server, client_of(server) as client:
        for stdin, message in (
            (tmp_path / "nothing", "FileNotFoundError"),
            (failing(), "ValueError: of the caller"),
            ([b"a", "b"], "TypeError: a chunk is str"),
        ):
            with pytest.raises(ExecFailed, match=r"its input could not be read here") as failed:
                await run_buffered(client, Call("cat", stdin=stdin))  # type: ignore[arg-type]
            assert message in str(failed.value)
            assert failed.value.__cause__ is not None


async def test_a_str_is_rejected_as_stdin() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        with pytest.raises(ExecRefused, match="stdin=str"):
            await run(client, "cat", stdin="text")


async def test_every_output_chunk_counts_as_progress() -> None:
    moves: list[None] = []
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        async with client.exec(Call("cat", stdin=b"x" * 1_000_000, moved=lambda: moves.append(None))) as call:
            sizes = [len(chunk) async for chunk in call.stdout]
        assert sum(sizes) == 1_000_000 == call.receipt.bytes_out
        assert len(moves) >= len(sizes)


async def test_a_progress_message_counts_as_progress() -> None:
    moved = asyncio.Event()
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        with pytest.raises(TimeoutError):
            async with client.exec(Call("hang", moved=moved.set)) as call:
                await call.started()
                moved.clear()
                await moved.wait()
                raise TimeoutError
        await server.until(lambda: not server.running)


async def test_a_failed_command_raises_with_its_receipt() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        with pytest.raises(ExecFailed, match=r"status 3.*no such codec") as raised:
            await run(client, "fail")
        assert raised.value.receipt.stdout_prefix == "{"
        async with client.exec(Call("fail", check=False)) as call:
            assert [chunk async for chunk in call.stdout] == [b"{"]
        assert call.receipt.exit == 3


async def test_output_shorter_than_its_receipt_raises() -> None:
    async def short(streams: Streams, _args: Any) -> Receipt:
        return await streams.write(b"part", length=8)

    async with StandIn({"short": short}) as server, client_of(server) as client:
        with pytest.raises(ExecFailed, match="is incomplete"):
            await run(client, "short")


async def test_output_with_a_wrong_digest_raises() -> None:
    async def wrong(streams: Streams, _args: Any) -> Receipt:
        receipt = await streams.write(b"good")
        return Receipt(ended_by=receipt.ended_by, exit=0, bytes_out=4, digest="blake3:" + "0" * 64)

    async with StandIn({"wrong": wrong}) as server, client_of(server) as client:
        with pytest.raises(ExecFailed, match="is incomplete"):
            await run(client, "wrong")


async def test_leaving_the_block_without_reading_waits_for_the_command_to_finish() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        async with client.exec(Call("cat", stdin=b"y" * 500_000)) as call:
            pass
        assert call.receipt.bytes_out == 500_000


async def test_leaving_the_block_midway_cancels_the_command() -> None:
    async def endless(streams: Streams, _args: Any) -> Receipt:
        async def body() -> AsyncIterator[bytes]:
            while True:
                yield b"z" * 65_536

        async with streams.session.put(str(streams.job.job.stdout), data=body()):
            raise AssertionError

    async with StandIn({"endless": endless}) as server, client_of(server) as client:
        async with client.exec(Call("endless")) as call:
            async for _ in call.stdout:
                break
        assert call.receipt.ended_by == EndedBy.CANCELLED
        assert server.count(Cancel) == 1


async def test_cancelling_the_handler_cancels_its_command() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        task = asyncio.create_task(run(client, "hang"))
        await server.until(lambda: server.running)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        await server.until(lambda: not server.running)


async def test_cancel_stops_the_command_and_the_wait() -> None:
    async with StandIn(COMMANDS, slots=1) as server, client_of(server) as client:
        async with client.exec(Call("hang")) as first:
            await first.started()
            async with client.exec(Call("hang")) as second:
                await server.until(lambda: server.wants)
                second.cancel()
            assert second.receipt.ended_by == EndedBy.CANCELLED
            await server.until(lambda: not server.wants)
            first.cancel()
        assert first.receipt.ended_by == EndedBy.CANCELLED
        with pytest.raises(RuntimeError, match="inside"):
            _ = first.stdout


async def test_position_reports_the_number_of_calls_ahead() -> None:
    async with StandIn(COMMANDS, slots=1) as server, client_of(server) as client, client.exec(Call("hang")) as first:
        await first.started()
        assert await first.position() is None
        async with client.exec(Call("hang")) as second, client.exec(Call("hang")) as third:
            await server.until(lambda: len(server.wants) == 2)
            positions = await asyncio.gather(second.position(), third.position())
            assert [position and position.ahead for position in positions] == [0, 1]
            for call in (first, second, third):
                call.cancel()


async def test_cancelling_one_position_query_does_not_cancel_the_others() -> None:
    async with StandIn(COMMANDS, slots=1) as server, client_of(server) as client, client.exec(Call("hang")) as first:
        await first.started()
        async with client.exec(Call("hang")) as second:
            await server.until(lambda: server.wants)
            one, other = (asyncio.create_task(second.position()) for _ in range(2))
            await asyncio.sleep(0)
            one.cancel()
            position = await other
            assert position is not None and position.ahead == 0
            second.cancel()
        first.cancel()


async def test_cancel_does_nothing_after_the_block_has_raised() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        with pytest.raises(ValueError, match="of the caller"):
            async with client.exec(Call("hang")) as run:
                await run.started()
                raise ValueError("of the caller")
        run.cancel()
        assert not run.cancelled


async def test_no_slot_in_time_raises_with_a_retry_delay() -> None:
    async with StandIn(COMMANDS, slots=1) as server, client_of(server) as client, client.exec(Call("hang")) as first:
        await first.started()
        with pytest.raises(NoSlot, match="every slot for say was taken") as raised:
            await run(client, "say", wait_s=0.1)
        assert raised.value.after_s == 60
        with pytest.raises(NoSlot, match=r"offers speech.*cat, fail, hang, say"):
            await run(client, "speech", wait_s=0.1)
        await server.until(lambda: server.count(Unwant) == 1)
        first.cancel()


async def test_no_slot_is_an_error_only_if_the_job_itself_holds_the_slots() -> None:
    own, other = Attempt(owner=("own", "1")), Attempt(owner=("other", "1"))
    hanging = Call("hang", _attempt=own)
    async with StandIn(COMMANDS, slots=1) as server, client_of(server) as client, client.exec(hanging) as first:
        await first.started()
        for attempt in (own, other):
            with pytest.raises(NoSlot) as raised:
                await run(client, "say", wait_s=0.01, _attempt=attempt)
            assert (postponement(raised.value) is None) is (attempt is own)
        first.cancel()


async def test_the_wait_times_out_without_an_exec_server() -> None:
    client = SlotClient(ClientOptions((Address("127.0.0.1", 9),)))
    with pytest.raises(NoSlot, match=r"no exec server is connected \(http://127.0.0.1:9"):
        await run(client, "say", wait_s=0.1)
    await client.stop()


async def test_two_offers_race_and_one_is_declined_at_once() -> None:
    async with StandIn(COMMANDS) as one, StandIn(COMMANDS, name="two") as two, client_of(one, two) as client:
        one.offering = two.offering = False
        async with client.exec(Call("hang")) as call:
            await one.until(lambda: one.wants)
            await two.until(lambda: two.wants)
            one.offering = two.offering = True
            # Both offers are in flight before the client answers either.
            await asyncio.gather(one.offer_slots(), two.offer_slots())
            await call.started()
            taken = [
                asyncio.create_task(server.until(lambda server=server: server.count(Job))) for server in (one, two)
            ]  # type: ignore[misc]
            await asyncio.wait(taken, return_when=asyncio.FIRST_COMPLETED)
            loser = two if taken[0].done() else one
            for task in taken:
                task.cancel()
            await loser.until(lambda: not loser.offers and loser.count(Decline) == 1)
            assert one.count(Job) + two.count(Job) == 1
            assert client.tally().offers == {"taken": 1, "surplus": 1}
            call.cancel()


async def test_a_command_is_lost_when_its_exec_server_crashes() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        with pytest.raises(ExecLost, match="was lost while hang ran"):
            async with client.exec(Call("hang", stdin=b"never read")) as call:
                await call.started()
                await server.until(lambda: server.running)
                await server.crash()
                async for _ in call.stdout:
                    pass
        assert all(len(pipes) == 0 for pipes in client._pipes.values()), "nothing is kept for it"


async def test_parked_calls_keep_waiting_elsewhere_and_are_parked_again_on_reconnect() -> None:
    async with StandIn(COMMANDS) as one, StandIn(COMMANDS, name="two") as two, client_of(one, two) as client:
        one.offering = two.offering = False
        call = asyncio.create_task(run(client, "say", "at last"))
        await one.until(lambda: one.wants)
        await two.until(lambda: two.wants)
        await one.crash()
        one.received.clear()
        await one.listen()
        await one.until(lambda: one.count(Want) == 1)
        assert len(two.wants) == 1, "it went on waiting there"
        one.offering = True
        await one.offer_slots()
        assert await call == b"at last"


async def test_a_reconnect_sends_no_job_for_an_old_offer() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        server.offering = False
        call = asyncio.create_task(run(client, "say", "once"))
        await server.until(lambda: server.wants)
        await server.crash()
        server.received.clear()
        server.offering = True
        await server.listen()
        assert await call == b"once"
        assert [type(message) for message in server.received] == [Want, Job]


@pytest.mark.parametrize("reading", [False, True])
async def test_a_want_is_sent_again_if_its_offer_expired_before_the_job(reading: bool) -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        server.refuse_jobs = 1
        async with client.exec(Call("cat", stdin=b"abc")) as call:
            if not reading:
                await server.until(lambda: server.count(Job) == 2)
            assert b"".join([chunk async for chunk in call.stdout]) == b"abc"
        assert [type(message) for message in server.received] == [Want, Job, Want, Job]


async def test_a_command_that_is_handed_back_raises_exec_stopped() -> None:
    async def stopped(_streams: Streams, _args: Any) -> Receipt:
        return Receipt(ended_by=EndedBy.STOPPED, error="This exec server ends.", retryable=True)

    async with StandIn({"stopped": stopped}) as server, client_of(server) as client:
        with pytest.raises(ExecStopped, match="handed back") as raised:
            await run(client, "stopped")
        assert raised.value.after_s < 60


async def test_an_oversized_job_is_refused_and_frees_the_slot() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        with pytest.raises(ExecRefused, match="pipe"):
            await run(client, "say", "x" * 2_000_000)
        await server.until(lambda: server.count(Decline) == 1)
        assert not server.offers


async def test_a_draining_server_gets_no_wants() -> None:
    async with StandIn(COMMANDS) as server, client_of(server) as client:
        await run(client, "say", "it is there")
        changed = asyncio.Event()
        client.watch(changed.set)
        server.draining = True
        await server.resend_hello()
        await changed.wait()
        with pytest.raises(NoSlot):
            await run(client, "say", "hi", wait_s=0.2)


async def test_the_token_is_sent_and_a_wrong_one_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    async with StandIn(COMMANDS) as server:
        server.token = "s3cret"
        async with client_of(server, token="s3cret") as client:
            assert await run(client, "say", "hi") == b"hi"
        async with client_of(server, token="wrong") as client:
            while "exec_token" not in caplog.text:
                await asyncio.sleep(0.01)
            with pytest.raises(NoSlot, match="it rejected the token"):
                await run(client, "say", "hi", wait_s=0.1)
        assert "exec_token" in caplog.text
        assert "wrong" not in caplog.text


async def test_the_claim_share_follows_the_connected_servers() -> None:
    async with StandIn(COMMANDS, slots=4) as one, client_of(one) as client:
        changes: list[int] = []
        services = {"k": ["say"]}
        changed = asyncio.Event()

        def note() -> None:
            changes.append(client.room("k", services=services, running={}))
            changed.set()

        client.watch(note)
        while not changes:
            await asyncio.wait_for(changed.wait(), 30)
        assert changes == [4 + 2]
        changed.clear()
        await one.crash()
        await asyncio.wait_for(changed.wait(), 30)
        assert changes[-1] == 0, "no exec server, nothing claimed"


async def test_start_and_stop_are_idempotent_in_any_order() -> None:
    client = SlotClient(ClientOptions(()))
    await client.stop()
    client.start()
    client.start()
    await client.stop()
    await client.stop()


def test_a_client_can_be_reused_on_another_event_loop() -> None:
    async def once(client: SlotClient) -> None:
        async with asyncio.timeout(30):
            with pytest.raises(NoSlot):
                await run(client, "say", "hi", wait_s=0.05)
        await client.stop()

    client = SlotClient(ClientOptions((Address("127.0.0.1", 9),)))
    for _ in range(2):
        asyncio.run(once(client))
