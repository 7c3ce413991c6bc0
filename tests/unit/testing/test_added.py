"""How assertions about enqueued jobs match, and their failure messages."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal

import pytest

import rota
from rota.settings import Settings
from rota.testing import in_memory

app = rota.App(settings=Settings())


@dataclass
class Film:
    path: str
    width: int = 320


@app.job
async def thumbnail(ctx: rota.Context, film: Film) -> None: ...


async def test_jobs_are_matched_by_their_fields() -> None:
    with in_memory(app) as queue:
        await app.enqueue(thumbnail, Film("a.mp4"), tenant="acme", priority=4, dedupe=rota.open_key("a"))
        await app.enqueue(thumbnail, {"path": "b.mp4"}, delay_s=30)
        await app.enqueue("bare")
        (found,) = queue.assert_enqueued(thumbnail, payload=Film("a.mp4"))
        assert (found.tenant, found.payload) == ("acme", {"path": "a.mp4", "width": 320})
        queue.assert_enqueued("thumbnail", count=2)
        queue.assert_enqueued(thumbnail, count=1, tenant="acme", priority=4, dedupe_key="a", state=rota.State.QUEUED)
        queue.assert_enqueued(thumbnail, count=1, tenant=None, delay_s=30)
        queue.assert_enqueued("bare", payload=None, count=1)
        queue.assert_enqueued("never", count=0)
        queue.assert_not_enqueued("never")
        queue.assert_not_enqueued(thumbnail, payload={"width": 320})
        await queue.drain()
        queue.assert_enqueued(thumbnail, count=1, state=rota.State.DONE)


@app.task
def remind(user, at=None, price: Decimal = Decimal("9.90"), tags=()): ...


AT = datetime(2027, 1, 5, 9, tzinfo=UTC)


@pytest.mark.parametrize(
    ("given", "payload", "count"),
    [
        ({}, {"price": Decimal("9.9"), "at": None}, 1),
        ({"price": Decimal("9.900")}, {}, 1),
        ({"at": AT}, {"at": AT.astimezone(timezone(timedelta(hours=9)))}, 1),
        ({"tags": [Decimal("1.50")]}, {"tags": [Decimal("1.5")]}, 1),
        ({"at": AT}, {}, 0),
        ({}, {"price": Decimal("99")}, 0),
        ({}, {"user": "7"}, 0),
        ({"tags": ["1.10"]}, {"tags": ["1.1"]}, 0),
        ({"tags": [1, 2]}, {"tags": [1]}, 0),
    ],
)
def test_a_payload_is_compared_by_value_and_with_the_defaults(given, payload, count) -> None:
    with in_memory(app) as queue:
        remind.enqueue(7, **given)
        queue.assert_enqueued(remind, payload={"user": 7} | payload, count=count)


async def test_a_failed_assertion_lists_the_enqueued_jobs() -> None:
    with in_memory(app) as queue:
        with pytest.raises(AssertionError, match=r"task 'thumbnail', but no such job was added\. Nothing was added"):
            queue.assert_enqueued(thumbnail)
        await app.enqueue(thumbnail, Film("a.mp4"))
        with pytest.raises(AssertionError, match=r"Tasks that were enqueued: thumbnail\.") as caught:
            queue.assert_enqueued("other", tenant="acme")
        assert "task 'other' with tenant='acme', but no such job was added" in str(caught.value)
        with pytest.raises(AssertionError) as caught:
            queue.assert_enqueued(thumbnail, count=2)
        assert "Expected 2 jobs of task 'thumbnail', but 1 was added. Jobs of this task: 1\n  queued" in str(
            caught.value
        )
        assert "{'path': 'a.mp4', 'width': 320}" in str(caught.value)
        with pytest.raises(AssertionError, match=r"Expected no job of task 'thumbnail'\."):
            queue.assert_not_enqueued(thumbnail)
        for _ in range(20):
            await app.enqueue(thumbnail, Film("b.mp4"))
        with pytest.raises(AssertionError, match="and 11 more"):
            queue.assert_enqueued(thumbnail, count=1)


async def test_an_argument_in_place_of_the_payload_gets_a_hint() -> None:
    with in_memory(app) as queue:
        queue.assert_not_enqueued(thumbnail, user_id=3)  # true, whatever the name means
        await app.enqueue(thumbnail, Film("a.mp4"))
        for check in (queue.assert_enqueued, queue.assert_not_enqueued):
            with pytest.raises(TypeError, match=r"no field 'user_id'.*payload=\{'user_id': 3\}"):
                check(thumbnail, user_id=3)
