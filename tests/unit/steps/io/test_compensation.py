"""Handlers with `compensate=True`, on the in-memory queue, with and without a replay after every step."""

import asyncio

import pytest

import rota
from rota.testing import in_memory

DAY = 86_400


class Shop:
    """Records the `effects` of steps. A step fails while it is `broken`, and cancels the job if it is in `cancels`."""

    def __init__(self):
        self.app = rota.App()

        @self.app.job(compensate=True, max_tries=3)
        async def order(ctx):
            return await self.handler(ctx)

        self.effects, self.broken, self.cancels = [], set(), set()

    async def do(self, name):
        if name in self.cancels:
            await self.app.cancel(self.job, reason="Not wanted")
            await asyncio.sleep(0.02)
        if name in self.broken:
            raise OSError(f"{name} is down")
        self.effects.append(name)

    def step(self, name, **options):
        return rota.current().step(name, self.do, name, **options)

    async def start(self, handler):
        self.handler, self.job = handler, await self.app.enqueue("order")
        await self.queue.drain()

    async def start_saga(self, work):
        async def handler(ctx):
            try:
                await self.step("charge")
                await work(ctx)
                await self.step("ship")
            except* rota.JobCancelled, rota.StepFailed:
                await ctx.sleep("settle", 60)
                await self.step("refund")
                raise

        await self.start(handler)

    async def cancel(self, **options):
        return await self.app.cancel(self.job, reason="Not wanted", **options)

    async def end(self):
        await self.queue.drain(for_s=DAY / 2)
        status = await self.app.status(self.job)
        return status.state, status.error

    async def cancelled_steps(self):
        return [step.name for step in await self.app.steps(self.job) if step.state == "cancelled"]

    def retry(self, **options):
        return self.queue._store.retry(self.job.id, **options).outcome


@pytest.fixture(params=[False, True], ids=["plain", "replayed"])
def shop(request):
    shop = Shop()
    with in_memory(shop.app, replay_steps=request.param) as shop.queue:
        yield shop


def nap(ctx):
    return ctx.sleep("a", DAY)


async def join(ctx):
    await ctx.join("a", [await ctx.spawn("child", "unserved")], check=True)


async def in_group(ctx):
    async with asyncio.TaskGroup() as group:
        group.create_task(ctx.wait("a"))
        group.create_task(ctx.sleep("b", DAY))


async def gathered_errors(ctx):
    first, second = await asyncio.gather(ctx.wait("a"), ctx.sleep("b", DAY), return_exceptions=True)
    assert isinstance(second, rota.JobCancelled)
    raise first


WAITS = {
    "sleep": nap,
    "wait": lambda ctx: ctx.wait("a"),
    "join": join,
    "receive": lambda ctx: ctx.receive("a", "chat"),
    "backoff": lambda ctx: ctx.step("a", lambda: 1 / 0, retry=rota.Fixed(DAY)),
    "gather": lambda ctx: asyncio.gather(ctx.wait("a"), ctx.sleep("b", DAY)),
    "gathered errors": gathered_errors,
    "task group": in_group,
    "first": lambda ctx: ctx.first(a=ctx.wait("a"), b=ctx.sleep("b", DAY)),
}


@pytest.mark.parametrize("work", WAITS.values(), ids=WAITS)
async def test_a_waiting_job_compensates_once_however_often_it_is_cancelled(shop, work):
    await shop.start_saga(work)
    for _ in range(3):
        assert await shop.cancel() is rota.State.QUEUED
        await shop.queue.drain()
    assert await shop.end() == ("cancelled", "Not wanted")
    assert shop.effects == ["charge", "refund"]
    assert "a" in await shop.cancelled_steps()


async def test_a_running_step_finishes_and_the_next_call_raises(shop):
    shop.cancels.add("pack")
    await shop.start_saga(lambda ctx: shop.step("pack"))
    assert await shop.end() == ("cancelled", "Not wanted")
    assert (shop.effects, await shop.cancelled_steps()) == (["charge", "pack", "refund"], ["ship"])


async def test_no_branch_of_a_task_group_loses_its_running_step_or_begins_another(shop):
    async def work(ctx):
        async def branch(first, second, pause_s):
            await ctx.step(f"wait for {first}", asyncio.sleep, pause_s)
            await shop.step(first)
            await shop.step(second)

        async with asyncio.TaskGroup() as group:
            group.create_task(branch("hotel", "breakfast", 0))
            group.create_task(ctx.wait("stop"))
            group.create_task(after_the_request(ctx))

    async def after_the_request(ctx):
        async def requested():
            while not (await shop.app.status(shop.job)).error:
                await asyncio.sleep(0)

        await ctx.step("request", requested)
        await shop.step("flight")

    shop.queue.replay_steps = False
    shop.cancels.add("hotel")
    await shop.start_saga(work)
    assert await shop.end() == ("cancelled", "Not wanted")
    assert shop.effects == ["charge", "hotel", "refund"]


async def test_a_cancel_does_not_interrupt_the_compensation_of_a_failure(shop):
    shop.broken.add("pack")
    await shop.start_saga(lambda ctx: shop.step("pack", max_tries=1))
    await shop.cancel()
    state, error = await shop.end()
    assert (state, shop.effects) == ("failed", ["charge", "refund"]) and "pack is down" in error


async def test_a_request_is_raised_after_the_block_that_handles_an_error(shop):
    async def work(ctx):
        try:
            raise KeyError
        except KeyError:
            await shop.step("fallback")
            await shop.step("report")

    shop.cancels.add("fallback")
    await shop.start_saga(work)
    assert (await shop.end())[0] == "cancelled"
    assert shop.effects == ["charge", "fallback", "report", "refund"]


async def test_an_error_that_the_caller_of_the_queue_handles_does_not_count(shop):
    await shop.start_saga(nap)
    await shop.cancel()
    try:
        raise KeyError
    except KeyError:
        assert (await shop.end())[0] == "cancelled"


async def test_a_failed_compensation_fails_the_job_and_a_retry_completes_it(shop):
    shop.broken.add("refund")
    await shop.start_saga(nap)
    await shop.cancel()
    state, error = await shop.end()
    assert state == "failed" and "Step 'refund' failed after 3 tries" in error
    shop.broken.clear()
    shop.retry()
    assert await shop.cancel() is rota.State.QUEUED
    assert (await shop.end(), shop.effects) == (("cancelled", "Not wanted"), ["charge", "refund"])

    assert shop.retry() == "needs_choice"
    assert shop.retry(keep_steps=True) == "queued"
    assert (await shop.end(), shop.effects) == (("cancelled", "Not wanted"), ["charge", "refund"])
    shop.retry(restart=True)
    await shop.queue.drain(for_s=2 * DAY)
    assert ((await shop.end())[0], shop.effects[2:]) == ("done", ["charge", "ship"])


@pytest.mark.parametrize("ending", ["value", "again", "raised again"])
async def test_a_handler_that_swallows_the_error_is_cancelled(shop, ending):
    async def handler(ctx):
        try:
            await nap(ctx)
        except rota.JobCancelled as error:
            assert error.job_id == ctx.job.id and "Not wanted" in str(error)
        await shop.step("refund")
        if ending == "raised again":
            raise rota.Again
        return rota.Again() if ending == "again" else "refunded"

    await shop.start(handler)
    await shop.cancel()
    assert (await shop.end(), shop.effects) == (("cancelled", "Not wanted"), ["refund"])


async def test_a_request_during_the_last_step_comes_too_late(shop):
    shop.cancels.add("ship")
    await shop.start_saga(lambda ctx: shop.step("pack"))
    assert (await shop.end(), shop.effects) == (("done", None), ["charge", "pack", "ship"])


async def test_a_request_that_was_not_received_goes_to_the_next_round(shop):
    async def handler(ctx):
        await shop.step("poll")
        return rota.Again(DAY)

    shop.cancels.add("poll")
    await shop.start(handler)
    assert (await shop.end(), shop.effects) == (("cancelled", "Not wanted"), ["poll"])


async def test_a_step_that_new_code_has_inserted_does_not_hide_the_charge(shop):
    async def handler(ctx):
        if deployed:
            await shop.step("check")
        await shop.step("charge")
        try:
            await nap(ctx)
        except rota.JobCancelled:
            await shop.step("refund")
            raise

    deployed = False
    await shop.start(handler)
    deployed = True
    await shop.cancel()
    assert ((await shop.end())[0], shop.effects) == ("cancelled", ["charge", "check", "refund"])


async def test_a_signal_that_came_before_the_cancel_is_received(shop):
    async def work(ctx):
        await ctx.wait("paid")
        shop.paid = True

    await shop.start_saga(work)
    await shop.app.signal(shop.job, "paid")
    await shop.cancel()
    await shop.end()
    assert shop.paid and await shop.cancelled_steps() == ["ship"]


@pytest.mark.parametrize("early", [False, True])
async def test_a_rejected_signal_does_not_hide_the_request(shop, early):
    async def pack():
        if early:
            await shop.app.signal(shop.job, "a", "seven")
            await shop.cancel()

    async def work(ctx):
        await ctx.step("pack", pack)
        await ctx.wait("a", type=int)

    await shop.start_saga(work)
    if not early:
        await shop.app.signal(shop.job, "a", "seven")
        await shop.cancel()
    assert (await shop.end(), shop.effects) == (("cancelled", "Not wanted"), ["charge", "refund"])


async def test_the_cancellation_of_a_child_is_not_that_of_its_parent(shop):
    await shop.start_saga(join)
    await shop.app.cancel((await shop.app.steps(shop.job))[1].child_id)
    assert ((await shop.end())[0], shop.effects) == ("failed", ["charge", "refund"])


async def test_force_and_a_job_that_has_not_started_end_at_once(shop):
    await shop.start_saga(nap)
    assert await shop.app.cancel(await shop.app.enqueue("order")) is rota.State.CANCELLED
    assert await shop.cancel(force=True) is rota.State.CANCELLED
    assert ((await shop.end())[0], shop.effects) == ("cancelled", ["charge"])


def test_a_plain_task_compensates_and_its_sleep_can_be_ended():
    app, effects = rota.App(), []

    @app.task(compensate=True)
    def order() -> None:
        ctx = rota.current()
        try:
            ctx.sleep_sync("a", DAY)
        except rota.JobCancelled:
            ctx.sleep_sync("settle", DAY)
            ctx.step_sync("refund", effects.append, "refund")
            raise

    with in_memory(app) as queue:
        job = order.enqueue()
        queue.sync.drain()
        app.sync.cancel(job)
        queue.sync.drain()
        assert (app.sync.wake(job, "a"), app.sync.wake(job, "settle")) == (False, True)
        queue.sync.drain()
        assert (app.sync.status(job).state, effects) == ("cancelled", ["refund"])
        for name in ("", 7, "x" * 201, "\0"):
            with pytest.raises(rota.StepError, match="sleep name"):
                app.sync.wake(job, name)


@pytest.mark.parametrize(
    ("options", "message"),
    [({"compensate": "yes"}, "give True or False"), ({"compensate": True, "at_most_once": True}, "cannot run again")],
)
def test_an_invalid_option_is_refused(options, message):
    with pytest.raises(rota.SettingsError, match=message):
        rota.App().job(**options)(nap)
