"""A complete runner reconnects, and reports why, when a gateway or load balancer rejects, ignores or drops it.

These tests speed up the runner's clock. The delays are tested in `tests/unit/runners/agent/test_machine.py`.
"""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web

from rota.runners.agent.events import DialFailed, Disconnect, Dropped
from rota.runners.agent.io import driver
from rota.runners.codes import CloseCode
from tests.integration.runners.stand_in_gateway import WAIT_S
from tests.integration.runners.test_runner_agent import RunnerUnderTest, running, welcomed

REFERENCE = Path(__file__).parents[3] / "docs" / "reference" / "runners.md"


@pytest.fixture(autouse=True)
def fast_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(driver, "TIMER_MAX_S", 0.01)


@asynccontextmanager
async def fast_clock(subject: RunnerUnderTest) -> AsyncIterator[None]:
    """Speeds up the runner's clock, in steps too small to be mistaken for a system sleep."""

    async def advance() -> None:
        while True:
            await asyncio.sleep(0.005)
            subject.ahead_s += 0.3

    task = asyncio.create_task(advance())
    try:
        yield
    finally:
        task.cancel()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("status", "headers", "says"),
    [
        (502, {}, "status 502"), (503, {}, "not ready"), (503, {"Retry-After": "7"}, "not ready"),
        (429, {"Retry-After": "7"}, "status 429"), (404, {}, "no gateway"), (200, {}, "status 200"),
        (301, {"Location": "http://127.0.0.1:9/v1/connect"}, "status 301"),
    ],
)  # fmt: skip
async def test_an_http_error_is_reported_and_the_runner_reconnects(
    tmp_path: Path, status: int, headers: dict[str, str], says: str
) -> None:
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        gateway.refuses = web.Response(status=status, headers=headers)
        connection.transport().abort()
        async with fast_clock(subject):
            failed = await subject.display.until(lambda item: isinstance(item, DialFailed))
            assert isinstance(failed, DialFailed)
            assert says in failed.reason
            assert failed.retry_after_s == (7.0 if "Retry-After" in headers else None)
            gateway.refuses = None
            await welcomed(gateway)


async def test_the_runner_reconnects_after_any_close_code(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        for code in (CloseCode.NORMAL, CloseCode.SUPERSEDED, CloseCode.FORBIDDEN, 4999):
            async with fast_clock(subject):
                connection = await welcomed(gateway)
            await connection.socket.close(code=int(code), message=b"because")
            dropped = await subject.display.until(
                lambda item, code=code: isinstance(item, Dropped) and item.code == code  # type: ignore[misc]
            )
            assert isinstance(dropped, Dropped) and dropped.reason == "because"


async def test_an_unanswered_hello_times_out(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        first = await gateway.connected()
        async with fast_clock(subject):
            await welcomed(gateway)
        assert first.seen == []


async def test_an_unanswered_upgrade_times_out(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        gateway.silent = True
        connection.transport().abort()
        async with fast_clock(subject):
            await asyncio.wait_for(gateway.taken.wait(), WAIT_S)
            gateway.silent = False
            await welcomed(gateway)
        assert isinstance(await subject.display.until(lambda item: isinstance(item, Disconnect)), Disconnect)


def test_the_reference_lists_every_close_code() -> None:
    table = REFERENCE.read_text(encoding="utf-8").partition("## Reconnecting")[2].partition("\n## ")[0]
    documented = {int(code) for code in re.findall(r"\b(\d{4})\b", table)}
    assert set(CloseCode) <= documented
