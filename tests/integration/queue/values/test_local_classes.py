"""A class that a function has created is restored only where it is declared, because others may have its name."""

import asyncio
import dataclasses
import enum
import platform
from collections import namedtuple
from typing import Any

import pydantic
import pytest

import rota
from rota.testing import in_memory


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


def local_dataclass():
    @dataclasses.dataclass
    class Answer:
        text: str

    return Answer("yes")


def created_model():
    return pydantic.create_model("Answer", text=str)(text="yes")


def local_enum():
    return enum.Enum("Answer", {"YES": "yes"}).YES


local_values = pytest.mark.parametrize("make", [local_dataclass, created_model, local_enum])


@local_values
def test_an_argument_of_an_undeclared_local_class_is_refused(app, make):
    @app.task
    def work(answers: dict[str, Any]):
        pass

    with pytest.raises(rota.PayloadError, match=r"answers\.first has a class that a function has created"):
        work.new({"first": make()})


@local_values
def test_a_result_of_a_local_class_is_kept_until_that_is_declared(app, make):
    options, sent, seen = {}, make(), []

    @app.task(max_tries=1)
    def work():
        rota.current().step("unused", make)
        seen.append(rota.current().step("ask", lambda: sent, **options) == sent)

    with in_memory(app) as queue:
        job = work.enqueue()
        queue.sync.drain()
        assert "Answer, whose class a function has created" in queue.job(job.id).last_error
        options["type"] = type(sent)
        app.sync.jobs.retry(ids=[job.id])
        queue.sync.drain(reraise=True)
        assert queue.job(job.id).state == "done"
    assert seen and all(seen)


@dataclasses.dataclass
class Reply:
    answer: Any


@pytest.mark.parametrize("wrap", [lambda answer: [answer], Reply], ids=["list", "record"])
def test_a_check_of_its_class_raises_instead_of_taking_another_branch(app, wrap):
    sent = local_dataclass()

    @app.task
    async def work():
        ctx = rota.current()
        results = await asyncio.gather(ctx.step("bare", lambda: sent), ctx.step("wrapped", lambda: wrap(sent)))
        for answer in (results[0], results[1].answer if wrap is Reply else results[1][0]):
            with pytest.raises(rota.PayloadError, match="Answer"):
                isinstance(answer, type(sent))

    with in_memory(app) as queue:
        job = work.enqueue()
        queue.sync.drain(reraise=True)
        assert queue.job(job.id).state == "done"


def test_a_named_tuple_with_a_computed_field_is_restored(app):
    work = app.task(lambda: rota.current().step("uname", platform.uname).system, name="work")
    with in_memory(app) as queue:
        job = work.enqueue()
        queue.sync.drain(reraise=True)
        assert app.sync.result(job) == platform.system()


def test_rows_whose_classes_have_one_name_keep_their_own_fields(app):
    rows = [namedtuple("Row", fields)(1, 2) for fields in ("a b", "b a")]

    @app.task
    def work():
        return [row.a for row in rota.current().step("query", lambda: rows)]

    with in_memory(app) as queue:
        job = work.enqueue()
        queue.sync.drain(reraise=True)
        assert app.sync.result(job) == [1, 2]
