"""The calls of a worker share their reads of the failing exec servers."""

import asyncio

from rota.interfaces.commands import Call
from rota.slots.client.io.health import ServerHealth


class SlowStore:
    """Each statement takes some iterations of the event loop, which a busy worker runs slowly."""

    def __init__(self):
        self.writes = 0
        self.reads = []
        """For each read that has ended, how many writes it has seen."""

    async def failing(self):
        seen = self.writes
        await iterations(5)
        self.reads.append(seen)
        return []

    async def failed(self, *_):
        await iterations(3)
        self.writes += 1


async def iterations(count):
    for _ in range(count):
        await asyncio.sleep(0)


async def test_a_call_waits_for_two_reads_at_most_and_sees_its_own_failure():
    store, health = SlowStore(), ServerHealth(changed=lambda _failing: None)
    waited_for = []

    async def fail_and_retry(number):
        await iterations(number)
        call = Call("read", name=f"job{number}", _health=store)
        await health.record(call, "bad", "broken")
        writes, reads = store.writes, len(store.reads)
        await health.preference(call, lambda _service: [])
        waited_for.append(len(store.reads) - reads)
        assert store.reads[-1] >= writes

    await asyncio.gather(*map(fail_and_retry, range(100)))
    assert max(waited_for) <= 2


async def test_a_cancelled_read_releases_the_calls_that_wait_for_it():
    store, health = SlowStore(), ServerHealth(changed=lambda _failing: None)
    call = Call("read", name="job", _health=store)
    reading, waiting = [asyncio.create_task(health.preference(call, lambda _service: [])) for _ in range(2)]
    await iterations(2)
    reading.cancel()
    await iterations(20)
    assert reading.cancelled()
    assert waiting.result().failed_on == frozenset()
