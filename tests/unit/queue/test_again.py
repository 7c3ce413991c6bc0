"""The payload of `rota.Again` is checked and encoded like that of an enqueue."""

from dataclasses import dataclass
from itertools import count
from typing import Annotated
from uuid import uuid4

import pytest
from pydantic import AfterValidator, BeforeValidator, Field

import rota
from rota.testing import in_memory

Doubled = Annotated[int, Field(le=5), AfterValidator(lambda number: number * 2)]


@pytest.fixture
def app():
    return rota.App()


async def result_of(app, kind, payload=None):
    with in_memory(app) as queue:
        job = await app.enqueue(kind, payload)
        await queue.drain()
        return await app.result(job, timeout_s=1)


async def test_none_is_a_payload_and_leaving_it_out_keeps_the_last_one(app):
    seen = []

    @app.job
    async def pages(ctx, cursor: int | None):
        seen.append(cursor)
        return [rota.Again(payload=2), rota.Again(), rota.Again(payload=None), "end"][len(seen) - 1]

    await result_of(app, pages, 1)
    assert seen == [1, 2, 2, None]


async def test_a_step_can_raise_it_and_omitted_arguments_get_their_defaults(app):
    def restart():
        raise rota.Again(payload={"page": 2})

    @app.task
    async def pages(page: int, size: int = 10):
        return [page, size] if page == 2 else await rota.current().step("restart", restart)

    assert await result_of(app, pages, {"page": 1, "size": 5}) == [2, 10]


@pytest.mark.parametrize(
    ("payload", "reason"), [({"pag": 2}, "Did you mean page"), ({"page": "2"}, "Expected `int`"), ({}, "missing")]
)
async def test_invalid_arguments_raise_in_the_task(app, payload, reason):
    @app.task
    def pages(page: int):
        try:
            return rota.Again(payload=payload)
        except rota.PayloadError as error:
            return str(error)

    assert reason in await result_of(app, pages, {"page": 1})


@pytest.mark.parametrize("has_step", [False, True])
@pytest.mark.parametrize(
    ("annotation", "sent"),
    [
        (Doubled, 3),
        (list[Doubled], [1, 2]),
        (Annotated[int, BeforeValidator(lambda number: number * 2)], 3),
        (Annotated[str, AfterValidator(lambda text: text + uuid4().hex)], "a"),
    ],
)
async def test_an_argument_that_is_passed_on_is_not_converted_again(app, annotation, sent, has_step):
    seen, generated = [], Field(default_factory=count(1).__next__)

    @app.task
    async def rounds(kept: annotation, page: Doubled, default: Doubled = 3, made: Doubled = generated):
        seen.append((kept, default, made))
        if has_step:
            await rota.current().step("step", lambda: None)
        if len(seen) < 3:
            return rota.Again(payload={"kept": kept, "page": len(seen) + 2, "default": default, "made": made})
        return page

    assert await result_of(app, rounds, {"kept": sent, "page": 0}) == 8
    assert seen == [seen[0]] * 3 and seen[0][0] != sent


async def test_a_whole_payload_that_is_passed_on_is_not_converted_again(app):
    seen = []

    @app.job
    async def rounds(ctx, number: Doubled):
        seen.append(number)
        return rota.Again(payload=1 if len(seen) == 2 else number) if len(seen) < 4 else None

    await result_of(app, rounds, 3)
    assert seen == [6, 6, 2, 2]


@pytest.mark.parametrize("change", [lambda items: items.append(2), lambda items: items.append(bool(items.pop()))])
async def test_an_argument_that_is_changed_in_place_is_a_new_value(app, change):
    seen = []

    @app.task
    async def rounds(items: Annotated[list, AfterValidator(list)]):
        seen.append(repr(items))
        if len(seen) == 1:
            change(items)
            seen.append(repr(items))
            return rota.Again(payload={"items": items})
        return None

    await result_of(app, rounds, {"items": [1]})
    assert seen[0] != seen[1] == seen[2]


async def test_the_enqueue_middleware_changes_the_new_payload(app):
    @app.enqueue_middleware
    def scramble(job):
        job.payload = job.payload[::-1]
        yield

    @app.job
    async def read(ctx, scrambled: str):
        return rota.Again(payload="second") if scrambled[::-1] == "first" else scrambled[::-1]

    assert await result_of(app, read, "first") == "second"


async def test_a_compensation_gets_the_new_arguments(app):
    undone = []

    @app.task(compensate=True)
    async def book(rooms: list[int]):
        ctx = rota.current()
        try:
            room = await ctx.step("book", lambda: 7)
        except rota.JobCancelled:
            undone.extend(rooms)
            raise
        await app.cancel(ctx.id)
        return rota.Again(payload={"rooms": [*rooms, room]})

    with pytest.raises(rota.JobCancelled):
        await result_of(app, book, {"rooms": []})
    assert undone == [7]


async def test_a_periodic_task_cannot_replace_its_payload(app):
    @app.every(60)
    async def tick(ctx):
        return rota.Again(3600, payload={"due_at": "2020-01-01T00:00:00Z"})

    with in_memory(app, schedules=True) as queue:
        ran, *_ = await queue.drain(for_s=61)
        with pytest.raises(rota.JobFailed, match="a schedule's jobs"):
            await app.result(ran.job.id)


async def test_a_payload_from_outside_the_job_is_not_dropped_silently(app):
    again = rota.Again(60, payload=1)
    app.job("early")(lambda: again)
    with pytest.raises(rota.JobFailed, match="create it in the task"):
        await result_of(app, "early")


async def test_a_subclass_keeps_a_field_of_the_same_name_to_itself(app):
    @dataclass(frozen=True)
    class Poll(rota.Again):
        payload: str = ""

    seen = []

    @app.job
    async def poll(ctx, text: str):
        seen.append(text)
        return Poll(0, "own") if len(seen) == 1 else None

    await result_of(app, poll, "first")
    assert seen == ["first", "first"]


def test_a_direct_call_returns_the_outcome(app):
    @app.task
    def pages(page: int):
        return rota.Again(5, payload={"page": page + 1})

    assert pages(1) == rota.Again(5, payload={"page": 2}) != rota.Again(5)
