"""The chat agent in `examples/` works with a real server, worker and browser."""

import json
import os
import re
import shutil
import signal
import sys
from contextlib import contextmanager, suppress
from itertools import groupby
from pathlib import Path
from uuid import uuid4

import httpx
import psutil
import pytest

import rota
from tests.integration.console.browser import chromium, expect
from tests.integration.console.sites import MARKUP
from tests.integration.programs import ROTA, WAIT_S, running, until
from tests.pages import ROOT

pytestmark = pytest.mark.soak

CHECKING = ["Let me check.", "Your parcel is lost. A colleague must approve the refund."]


@pytest.fixture
async def browser():
    async with chromium() as started:
        yield started


@pytest.fixture
def place(tmp_path, migrated_dsn):
    folder = shutil.copytree(ROOT / "examples/chat_agent", tmp_path / "chat", ignore=shutil.ignore_patterns(".*"))
    return {"folder": folder, "environ": {"ROTA_DSN": migrated_dsn}}


@contextmanager
def serving(place):
    uvicorn = [sys.executable, "-m", "uvicorn", "web:api", "--port", "0", "--ws", "none"]
    with running(uvicorn, name="web", **place) as server:
        yield re.search(r"http://127\.0\.0\.1:\d+", server.says("Press CTRL+C"))[0]


def read_until(client, last_id, text):
    """Returns the events after an ID up to the one with this text, and that one's ID."""
    events = []
    with client.stream("GET", "/events", headers={} if last_id is None else {"Last-Event-ID": last_id}) as response:
        for line in response.iter_lines():
            if line.startswith("id: "):
                last_id = line.removeprefix("id: ")
            elif line.startswith("data: {"):
                events.append(json.loads(line.removeprefix("data: ")))
                if events[-1]["text"] == text:
                    break
    return events, last_id


def test_a_conversation_survives_its_worker_and_its_connection(place):
    with (
        serving(place) as url,
        httpx.Client(base_url=f"{url}/chats/{uuid4()}", timeout=WAIT_S, trust_env=False) as chat,
    ):
        assert chat.get("/events").status_code == 404
        chat.put(str(chat.base_url).rstrip("/")).raise_for_status()
        for message, text in [(repeated := uuid4(), "refund 7"), (repeated, "refund 7"), (uuid4(), "refund 8, 9")]:
            chat.put(f"/messages/{message}", json={"text": text}).raise_for_status()
        with running([*ROTA, "worker"], name="first", **place) as worker:
            first, last_id = read_until(chat, None, "Refund order 7?")
            worker.signal(signal.SIGTERM)
            assert worker.status() == 0
        for approved in (True, False):
            chat.put(f"/approvals/{first[-1]['name']}", json={"approved": approved}).raise_for_status()
        for text in ("thanks", "bye"):
            chat.put(f"/messages/{uuid4()}", json={"text": text}).raise_for_status()
        with running([*ROTA, "worker"], name="second", **place) as worker:
            rest, last_id = read_until(chat, last_id, "Refund order 9?")
            for question, approved in [(rest[-1], True), (rest[-2], False)]:
                chat.put(f"/approvals/{question['name']}", json={"approved": approved}).raise_for_status()
                decided, last_id = read_until(chat, last_id, "Approved" if approved else None)
                rest += decided
        assert re.findall(r"Refunding order (\d+)", worker.out) == ["7", "9"]
        lines = groupby(first + rest, lambda event: event["step"] or event)
        assert ["".join(event["text"] for event in line) for _, line in lines] == [
            "refund 7", *CHECKING, "Refund order 7?", "Approved", "Order 7 is refunded.",
            "refund 8, 9", *CHECKING, "Refund order 8?", "Refund order 9?", "Approved", "Not approved",
            "I cannot refund order 8. Order 9 is refunded.", "thanks", "You wrote: thanks (after: refund 8, 9)",
        ]  # fmt: skip
        assert read_until(chat, None, None)[0] == first + rest
        assert chat.put(f"/messages/{uuid4()}", json={"text": "late"}).status_code == 409


async def test_a_browser_discards_a_half_answer_and_approves_a_refund(place, browser):
    page, timeout = await browser.new_page(viewport={"width": 700, "height": 600}), 1000 * WAIT_S
    lines = [f"flaky {MARKUP}", f"You wrote: flaky {MARKUP}", "Refund 42, please"]
    lines += [*CHECKING, "Refund order 42?ApproveDeny"]

    async def send(text):
        await page.get_by_label("Message").fill(text)
        await page.get_by_role("button", name="Send").click()
        await expect(page.locator("input:not(:placeholder-shown)")).to_have_count(0, timeout=timeout)

    with serving(place) as url, running([*ROTA, "worker"], name="worker", **place):
        await page.goto(url)
        await send(lines[0])
        await send(lines[2])
        await expect(page.locator("#log p")).to_have_text(lines, timeout=timeout)
        if folder := os.environ.get("ROTA_DEV_SCREENSHOTS"):
            await page.screenshot(path=Path(folder) / "chat-agent.png")
        await page.reload()
        await page.get_by_role("button", name="Approve").click(timeout=timeout)
        await send("bye")
        await expect(page.get_by_role("status")).to_have_text("The chat has ended.", timeout=timeout)
        await expect(page.locator("#log p")).to_have_text([*lines[:-1], "Approved", "Order 42 is refunded."])


OTHER_TASK = """
@jobs.task(name="ping")
async def ping():
    return "pong"
"""


def calls_in(*workers):
    """Returns the model requests and the tool calls that workers have made."""
    return sorted(re.findall(r"^(?:Asking|Finding|Tracking|Refunding) .*", "".join(one.out for one in workers), re.M))


async def test_agents_wait_on_one_worker_and_repeat_nothing_after_a_kill(place, migrated_dsn, psql):
    with (place["folder"] / "agent.py").open("a") as file:
        file.write(OTHER_TASK)
    orders, waits = range(200), "SELECT job_id || ' ' || name FROM rota.steps WHERE type = 'wait'"

    async def start(text):
        job = await app.enqueue("conversation")
        for message in (text, "bye"):
            await app.send(job, "message", message)
        return job

    async with rota.App(dsn=migrated_dsn) as app:
        jobs = [await start(f"refund {order}") for order in orders]
        with running([*ROTA, "worker"], name="first", **place) as first:
            until(
                lambda: len(psql(migrated_dsn, waits).splitlines()) == len(orders), "all agents wait for their approval"
            )
            assert await app.result(await app.enqueue("ping"), timeout_s=WAIT_S) == "pong"
            await app.result(await start("hello"), timeout_s=WAIT_S)
            # A worker process that only loses its supervisor shuts down gracefully.
            first.signal(signal.SIGSTOP)
            for process in psutil.Process(first.pid).children(recursive=True):
                with suppress(psutil.NoSuchProcess):
                    process.kill()
        assert first.status() == -signal.SIGKILL
        # This saves the wait for the default lease.
        psql(migrated_dsn, "UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE state = 'leased'")
        for wait in psql(migrated_dsn, waits).splitlines():
            await app.signal(*wait.split(), True)
        with running([*ROTA, "worker"], name="second", **place) as second:
            for job in jobs:
                await app.result(job, timeout_s=WAIT_S)
        for order, job in zip(orders, jobs, strict=True):
            said = [f"refund {order}", *CHECKING, f"Refund order {order}?", "Approved", f"Order {order} is refunded."]
            assert "".join([item.value["text"] async for item in app.stream(job)]) == "".join(said)

    assert "worker stops" not in first.err
    each = [f"Asking the model about 'refund {{}}' after {count} messages" for count in (1, 3, 5, 7)]
    each += ["Finding order #{}", "Tracking order {}", "Finding order {}", "Refunding order {}"]
    expected = [call.format(order) for order in orders for call in each]
    assert calls_in(first, second) == sorted([*expected, "Asking the model about 'hello' after 1 messages"])
