"""Notifications that arrive at an awkward moment."""

from rota.io.postgres.listener import Listener
from rota.worker.claiming.events import Notified
from rota.worker.claiming.io.claimer import Claimer
from tests.integration.worker.test_worker import SOON_S, is_subscribed, sleepy, until, working

__all__ = ["sleepy"]


async def test_a_notification_during_an_empty_claim_causes_another_claim(sleepy, monkeypatch):
    take, jobs = Claimer.take, []

    async def take_then_enqueue(self, requests):
        claimed = await take(self, requests)
        if not jobs:
            jobs.append(await sleepy.app.enqueue(kind))
            worker._claim_loop.handle(Notified(["kind"]))
        return claimed

    @sleepy.app.job
    async def kind() -> None: ...

    monkeypatch.setattr(Listener, "_on_notification", lambda *_: None)
    async with working(sleepy.app) as worker:
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        monkeypatch.setattr(Claimer, "take", take_then_enqueue)
        worker.look_again()
        await until(lambda: jobs, what="the enqueue")
        await sleepy.ends(jobs[0].id, within_s=SOON_S)
