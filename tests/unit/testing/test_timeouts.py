"""`timeout_s` in the in-memory queue, and the checks of the option."""

import asyncio
import signal
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest

import rota
from rota.settings import Settings
from rota.testing import in_memory

FOREVER_S = 3600
QUEUE = []


@pytest.fixture
def app():
    return rota.App(settings=Settings(max_tries=2))


def sleeps():
    time.sleep(FOREVER_S)


async def awaits():
    await asyncio.sleep(FOREVER_S)


def swallows():
    with suppress(rota.JobTimeout):
        time.sleep(FOREVER_S)
    return "late"


def simulates(ctx, seconds):
    QUEUE[-1].clock.advance(seconds)
    ctx.progress(0.5)


async def simulates_async(ctx, seconds):
    QUEUE[-1].clock.advance(seconds)


@pytest.mark.parametrize("handler", [sleeps, awaits, swallows])
def test_a_hanging_handler_is_interrupted_and_retried(app, handler):
    app.job(timeout_s=0.05, retry=rota.Fixed(0), retry_on=ConnectionError)(handler)
    before = signal.getsignal(signal.SIGALRM)
    with in_memory(app) as queue:
        app.sync.enqueue(handler)
        runs = queue.sync.drain()
    assert [run.state for run in runs] == ["queued", "failed"]
    assert all(isinstance(run.error, rota.JobTimeout) and "timeout of 0.05 s" in run.reason for run in runs)
    assert signal.getsignal(signal.SIGALRM) is before


async def test_fail_on_makes_a_timeout_final(app):
    app.job(fail_on=rota.JobTimeout)(awaits)
    with in_memory(app) as queue:
        await app.enqueue(awaits, timeout_s=0.01)
        assert [run.state for run in await queue.drain()] == ["failed"]


@pytest.mark.parametrize(("outcome", "reason"), [(rota.Fail("gave up"), "gave up"), (rota.Snooze(1), "JobTimeout")])
async def test_a_late_handler_may_choose_its_failure_but_not_escape_it(app, outcome, reason):
    @app.job(timeout_s=0.01)
    async def chooses():
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(FOREVER_S)
        return outcome

    with in_memory(app) as queue:
        assert (await queue.run_one(chooses)).reason.startswith(reason)


@pytest.mark.parametrize("handler", [simulates, simulates_async])
def test_the_simulated_clock_counts_and_the_default_lease_does_not_end_first(app, handler):
    app.job(timeout_s=timedelta(hours=1), max_tries=1)(handler)
    with in_memory(app) as queue:
        QUEUE.append(queue)
        for seconds in (1800, 3601, 86_400):
            app.sync.enqueue(handler, seconds)
        done, *late = queue.sync.drain()
    assert done.state == "done"
    assert [type(run.error) for run in late] == [rota.JobTimeout] * 2


async def test_only_an_explicit_deadline_shortens_a_session(app):
    class Recorder:
        def session(self, request):
            return request.deadline

    given = datetime(2040, 1, 1, tzinfo=UTC)
    deadlines = []

    @app.job
    async def opens(ctx):
        deadlines.extend([ctx.session("video.compile"), ctx.session("video.compile", deadline=given)])

    app.use_sessions(Recorder())
    with in_memory(app) as queue:
        await app.enqueue(opens)
        await app.enqueue(opens, timeout_s=600)
        await queue.drain()
    assert deadlines == [None, given] * 2


@pytest.mark.parametrize("timeout_s", [0, -1, "30", True, float("nan"), timedelta(0), timedelta(days=366)])
def test_an_invalid_timeout_is_refused(app, timeout_s):
    with pytest.raises(rota.SettingsError, match=r"Task 'sleeps' has timeout_s=.*; give 0.001 to"):
        app.job(timeout_s=timeout_s)(sleeps)
    with pytest.raises(rota.EnqueueError, match="Invalid timeout_s="):
        app.new("other", timeout_s=timeout_s)


def test_a_handler_that_needs_a_thread_cannot_have_a_timeout(app):
    with pytest.raises(rota.SettingsError, match="a thread cannot be stopped"):
        app.job(isolation="thread", timeout_s=1)(sleeps)

    @app.job
    def nested(ctx):
        ctx.enqueue("nested", timeout_s=1)

    with pytest.raises(rota.EnqueueError, match="defined inside another function"):
        app.new(nested, timeout_s=1)
    with in_memory(app) as queue:
        assert "'nested' cannot have timeout_s" in queue.sync.run_one(nested).reason
    app.job("limited", timeout_s=1)(nested)
    with pytest.raises(rota.SettingsError, match="'limited' cannot have timeout_s"):
        _ = app._handlers


def misses_the_first_signal():
    handler = signal.signal(signal.SIGALRM, lambda *_: None)
    time.sleep(0.3)
    signal.signal(signal.SIGALRM, handler)
    time.sleep(FOREVER_S)


def test_a_signal_that_had_no_effect_is_repeated(app):
    app.job(timeout_s=0.2)(misses_the_first_signal)
    with in_memory(app) as queue:
        assert isinstance(queue.sync.run_one(misses_the_first_signal).error, rota.JobTimeout)
