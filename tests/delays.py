"""Exposes races in tests, by delaying some of the statements that Rota sends from the test's process."""

import asyncio
from random import Random

import pytest

from rota.io.postgres.timed_connection import TimedConnection

SHARE = 0.3
DELAY_S = (0.03, 0.15)
"""Longer than the interval at which tests poll, and no longer than a busy machine makes a process wait."""
TOTAL_S = 5.0
"""The sum of one test's delays, so that a test with thousands of statements still ends."""


def delay_statements(monkeypatch: pytest.MonkeyPatch, random: Random) -> None:
    """Delays statements until the patches are undone."""
    left_s = TOTAL_S

    def delayed(method):
        async def call(*args, **options):
            nonlocal left_s
            if left_s > 0 and random.random() < SHARE:
                left_s -= (delay_s := random.uniform(*DELAY_S))
                await asyncio.sleep(delay_s)
            return await method(*args, **options)

        return call

    for name in ("execute", "fetch", "fetchrow", "fetchval"):
        monkeypatch.setattr(TimedConnection, name, delayed(getattr(TimedConnection, name)))
