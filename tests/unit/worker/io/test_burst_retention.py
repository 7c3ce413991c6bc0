"""Retention prolongs a burst only briefly, and its failure does not end the burst."""

from rota.worker.claiming.burst import STALL_S
from rota.worker.io import burst_retention
from rota.worker.io.burst_retention import EXTRA_S, BurstRetention


async def test_a_round_is_late_soon_after_the_last_job(monkeypatch):
    answers = []

    async def one_round(is_late):
        def ask(now):
            monkeypatch.setattr(burst_retention, "lease_clock", lambda: now)
            answers.append(is_late())

        ask(1000)
        assert not retention.lets_burst_end(1000)
        ask(1000 + EXTRA_S / 2)
        ask(1000 + EXTRA_S)

    retention = BurstRetention([one_round])
    await retention.run()
    assert answers == [False, False, True]
    assert retention.lets_burst_end(1000 + EXTRA_S)


def test_a_burst_does_not_wait_for_a_round_that_hangs():
    retention = BurstRetention([])
    assert [retention.lets_burst_end(now) for now in (10, 11, 10 + STALL_S)] == [False, False, True]


async def test_a_failed_round_does_not_stop_the_next():
    calls = []

    async def failing(_is_late):
        calls.append("called")
        raise ValueError("no")

    retention = BurstRetention([failing, failing])
    await retention.run()
    assert len(calls) == 2 and retention.lets_burst_end(0)
