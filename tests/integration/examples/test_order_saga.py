"""The order saga undoes its work in reverse order, on a simulated clock and with a replay after every step."""

import contextlib
import importlib.util

import pytest

import rota
from rota.testing import in_memory
from tests.pages import ROOT

DAY = 86_400


@pytest.fixture
def saga():
    """A fresh copy of the example, with its `queue`, its `calls` of services, and the services that are `down`."""
    spec = importlib.util.spec_from_file_location("order_saga", ROOT / "examples" / "order_saga.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)

    async def call(service, order):
        if service in module.down:
            raise ConnectionError(service)
        module.calls.append(service)

    module.call, module.calls, module.down = call, [], set()
    with in_memory(module.app, replay_steps=True) as module.queue:
        yield module


async def ordered(saga, *, paid=True):
    job = await saga.fulfil.aenqueue(1)
    await saga.queue.drain(for_s=60)
    if paid:
        await saga.app.signal(job, "paid")
        await saga.queue.drain()
    return job


async def ending(saga, job):
    await saga.queue.drain(for_s=DAY)
    return (await saga.app.status(job)).state, saga.calls


async def test_a_paid_order_is_shipped(saga):
    assert await ending(saga, await ordered(saga)) == ("done", ["reserve", "charge", "ship"])


async def test_a_payment_after_the_deadline_ships_nothing(saga):
    job = await ordered(saga, paid=False)
    saga.down.add("release")
    await saga.queue.drain(for_s=3540)
    saga.down.clear()
    with contextlib.suppress(rota.SignalRefused):
        await saga.app.signal(job, "paid")
    assert (await saga.app.status(job)).waiting_for.startswith("the next try of step release")
    assert await ending(saga, job) == ("cancelled", ["reserve", "release"])


async def test_a_failed_shipment_is_refunded(saga):
    saga.down.add("ship")
    assert await ending(saga, await ordered(saga)) == ("failed", ["reserve", "charge", "refund", "release"])


@pytest.mark.parametrize(
    ("paid", "calls"), [(False, ["reserve", "release"]), (True, ["reserve", "charge", "refund", "release"])]
)
async def test_a_cancelled_order_is_undone_despite_an_outage_and_a_second_cancel(saga, paid, calls):
    job = await ordered(saga, paid=paid)
    saga.down.update({"refund", "release"})
    for _ in range(2):
        await saga.app.cancel(job)
        await saga.queue.drain()
    saga.down.clear()
    assert await ending(saga, job) == ("cancelled", calls)
