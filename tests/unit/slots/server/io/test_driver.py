"""The broker's driver on a real event loop, without sockets."""

import asyncio
import random
from collections.abc import Callable
from typing import Any

import pytest

from rota.slots.messages import Done, Error, Job, Offer, Queued, Receipt, ServerMessage, Want, Work
from rota.slots.server.broker import Broker
from rota.slots.server.io.driver import BrokerDriver
from rota.slots.server.io.metrics import ExecServerMetrics
from rota.slots.server.policy import Rules
from tests.unit.slots.run_times import NoRunTimes

PROCESSES = 3
CUTS = 1000


class FakeCommands:
    """Fake commands that, like processes, end a few loop iterations after they finish or are cancelled."""

    def __init__(self, ended: Callable[[str, Receipt], None], _moved: object) -> None:
        self.ended = ended
        self.alive: set[str] = set()
        self.most = 0

    def start(self, job_id: str, service: str, job: Work) -> None:
        if job.args == ["refused"]:
            self.alive.add(job_id)
            self.die(job_id, "refused")  # before `start` returns
            return
        self.alive.add(job_id)
        self.most = max(self.most, len(self.alive))
        asyncio.get_running_loop().call_soon(self.later, job_id, "exit", 3)

    def cancel(self, job_id: str) -> None:
        asyncio.get_running_loop().call_soon(self.later, job_id, "cancelled", 1)

    def later(self, job_id: str, ended_by: str, turns: int) -> None:
        if turns:
            asyncio.get_running_loop().call_soon(self.later, job_id, ended_by, turns - 1)
        else:
            self.die(job_id, ended_by)

    def die(self, job_id: str, ended_by: str) -> None:
        if job_id in self.alive:
            self.alive.remove(job_id)
            self.ended(job_id, Receipt(ended_by=ended_by))

    async def stop(self, grace_s: float = 0.0) -> None:
        pass


class FlakyClient:
    """A client that disconnects at a random point: while queued, at its offer, after sending its job, or when done."""

    def __init__(self, driver: BrokerDriver, rng: random.Random, job_id: str) -> None:
        self.driver, self.rng, self.job_id = driver, rng, job_id
        self.cut_at = rng.choice(["want", "queued", "offer", "offer", "job", "later", "never"])
        self.over = asyncio.Event()
        self.number = driver.join(self)
        driver.receive(self.number, Want(job_id, "cut", rng.randrange(3)))
        if self.cut_at == "want":
            self.cut()

    def cut(self) -> None:
        self.driver.leave(self.number)
        self.over.set()

    def deliver(self, message: ServerMessage) -> None:
        match message:
            case Queued() if self.cut_at == "queued":
                self.cut()
            case Offer() if self.cut_at == "offer":
                self.cut()  # the slot is reserved, but the offer is not sent yet
            case Offer():
                asyncio.get_running_loop().call_soon(self.answer)
            case Done():
                self.cut()

    def answer(self) -> None:
        work = Work(args=["refused"] if self.rng.random() < 0.2 else [])
        self.driver.receive(self.number, Job(self.job_id, work))
        if self.cut_at == "job":
            self.cut()
        elif self.cut_at == "later":
            asyncio.get_running_loop().call_soon(self.cut)

    def close(self, code: int, reason: str) -> None:
        self.cut()


def driver_of(**rules: Any) -> tuple[Broker, BrokerDriver, FakeCommands]:
    broker = Broker(Rules("box:1", {"cut": "cpu"}, {"cpu": PROCESSES}, **rules), NoRunTimes())
    driver = BrokerDriver(broker, FakeCommands, ExecServerMetrics(broker))
    commands = driver.runner
    assert isinstance(commands, FakeCommands)
    return broker, driver, commands


async def test_disconnects_at_any_moment_leak_no_slot() -> None:
    rng = random.Random(31)
    broker, driver, commands = driver_of()
    clients: list[FlakyClient] = []
    for number in range(CUTS):
        clients.append(FlakyClient(driver, rng, f"j{number}"))
        offered = sum(call.state == "offered" for call in broker.busy(broker.groups["cpu"]))
        assert broker.in_use == len(commands.alive) + offered, "slots in use are live processes and open offers"
        if rng.random() < 0.3:
            await asyncio.sleep(0)
    async with asyncio.timeout(30):
        for client in clients:
            await client.over.wait()
        while commands.alive:
            await asyncio.sleep(0)
    assert (broker.in_use, broker.waiting, broker.clients) == (0, 0, {})
    assert commands.most == PROCESSES
    driver.stop()


async def test_successive_offers_expire_on_the_loops_clock() -> None:
    broker, driver, _ = driver_of(offer_timeout_s=0.01)
    over: asyncio.Queue[str] = asyncio.Queue()

    class Silent:
        def deliver(self, message: ServerMessage) -> None:
            if isinstance(message, Error):
                over.put_nowait(message.code)

        def close(self, code: int, reason: str) -> None:
            pass

    number = driver.join(Silent())
    for _ in range(3):
        driver.receive(number, Want("a", "cut"))
        assert broker.in_use == 1
        assert driver._timer_at <= asyncio.get_running_loop().time() + 0.01, "not when the next HELLO is due"
        assert await asyncio.wait_for(over.get(), 30) == "offer_expired"
        assert broker.in_use == 0
    driver.stop()


def test_a_deadline_in_the_past_works_on_uvloop() -> None:
    """uvloop's handle for such a deadline has a different class, without `when`."""
    uvloop = pytest.importorskip("uvloop")

    async def offers() -> None:
        broker, driver, _ = driver_of(offer_timeout_s=0.0)
        number = driver.join(FlakyClient(driver, random.Random(1), "other"))
        for job in range(3):
            driver.receive(number, Want(f"j{job}", "cut"))
        assert broker.in_use == 3
        while broker.in_use:
            await asyncio.sleep(0)
        driver.stop()

    uvloop.run(offers())


async def test_a_long_chain_of_immediate_events_does_not_recurse() -> None:
    """An in-process client answers each offer at once, and each job is refused at once."""
    broker, driver, _ = driver_of()

    class Prompt:
        done = 0
        number = 0

        def deliver(self, message: ServerMessage) -> None:
            if isinstance(message, Offer):
                driver.receive(self.number, Job(message.job_id, Work(args=["refused"])))
            self.done += isinstance(message, Done)

        def close(self, code: int, reason: str) -> None:
            pass

    prompt = Prompt()
    prompt.number = driver.join(prompt)
    broker.groups["cpu"].ledger.processes = 0  # grant nothing until all wants are queued
    for number in range(3000):
        driver.receive(prompt.number, Want(f"j{number}", "cut"))
    broker.groups["cpu"].ledger.processes = PROCESSES
    driver.receive(prompt.number, Want("last", "cut"))
    assert (prompt.done, broker.in_use, broker.waiting) == (3001, 0, 0)
    driver.stop()
