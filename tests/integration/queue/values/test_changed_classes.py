"""Every run gets the same value, although a deployment changes its class."""

import dataclasses
import sys
from uuid import UUID, uuid4

import pydantic
import pytest

import rota
from rota.testing import in_memory


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


@pytest.fixture(params=["dataclass", "model"])
def deploy(request, monkeypatch):
    """Defines this module's class `Order` anew, with fields that have a default factory."""

    def deploy(*generated):
        if request.param == "model":
            fields = {name: (UUID, pydantic.Field(default_factory=uuid4)) for name in generated}
            cls = pydantic.create_model("Order", number=int, __module__=__name__, **fields)
        else:
            fields = [(name, UUID, dataclasses.field(default_factory=uuid4)) for name in generated]
            cls = dataclasses.make_dataclass("Order", [("number", int), *fields], module=__name__)
        monkeypatch.setattr(sys.modules[__name__], "Order", cls, raising=False)

    return deploy


def order_class():
    return globals()["Order"]


@pytest.mark.parametrize("way", ["step", "typed step", "list", "signal", "argument"])
def test_a_field_that_a_deployment_adds_is_generated_once(app, deploy, way):
    seen = []

    @app.task
    def work(argument):
        ctx, cls = rota.current(), order_class()
        values = {
            "step": ctx.step("step", lambda: cls(number=1)),
            "typed step": ctx.step("typed", lambda: cls(number=1), type=cls),
            "list": ctx.step("list", lambda: [cls(number=1)], type=list[cls])[0],
            "signal": ctx.wait("signal"),
            "argument": argument,
        }
        seen.append(vars(values[way]))
        for index in range(5):
            ctx.wait(f"go-{index}")

    deploy()
    with in_memory(app, replay_steps=False) as queue:
        job = work.enqueue(order_class()(number=1))
        app.sync.signal(job, "signal", order_class()(number=1))
        queue.sync.drain(reraise=True)
        for index, generated in enumerate([["id"], None, ["id", "token"], None]):
            if generated:
                deploy(*generated)
            app.sync.signal(job, f"go-{index}")
            queue.sync.drain(reraise=True)
    assert seen[0] == {"number": 1}
    assert seen[1] == seen[2] == {"number": 1, "id": seen[1]["id"]}
    assert seen[3] == seen[4] == seen[1] | {"token": seen[3]["token"]}


@pytest.mark.parametrize("way", ["step", "signal"])
def test_a_replay_never_gets_the_base_of_a_subclass_that_the_fields_have_chosen(app, way):
    seen = []

    def classes():
        base = dataclasses.make_dataclass("Payment", [("cents", int)])
        return base, dataclasses.make_dataclass("Declined", [("reason", str)], bases=(base,))

    payment, _declined = classes()
    stored = {"cents": 5, "reason": "expired"}

    @app.task(max_tries=1)
    def pay():
        ctx = rota.current()
        got = ctx.step("charge", lambda: stored, type=payment) if way == "step" else ctx.wait("charge", type=payment)
        seen.append(type(got).__name__)
        ctx.wait("first")
        ctx.wait("second")

    with in_memory(app, replay_steps=False) as queue:
        job = pay.enqueue()
        if way == "signal":
            app.sync.signal(job, "charge", stored)
        queue.sync.drain()
        app.sync.signal(job, "first")
        queue.sync.drain()
        payment = dataclasses.make_dataclass("Payment", [("cents", int)])  # A worker without the subclass
        app.sync.signal(job, "second")
        queue.sync.drain()
        assert "Declined" in queue.job(job.id).last_error
    assert seen == ["Declined", "Declined"]
