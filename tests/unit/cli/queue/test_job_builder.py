"""`rota jobs add` refuses a payload that would not arrive whole."""

from dataclasses import dataclass

import pytest

import rota
from rota.cli.queue.job_builder import JobBuilder, JobFields


@dataclass
class Order:
    number: int


@pytest.mark.parametrize(("task", "payload"), [("job", '{"number":1%s}'), ("task", '{"order":{"number":1%s}}')])
def test_a_key_that_the_declared_class_lacks_is_refused(task, payload):
    app = rota.App(settings=rota.Settings())
    app.job("job", payload=Order)(lambda ctx, order: None)

    @app.task(name="task")
    def ship(order: Order): ...

    builder = JobBuilder(app, JobFields(task=task), program="shop", whole_jobs=False)
    assert builder.build(payload % "").payload == payload % ""
    with pytest.raises(rota.PayloadError, match=r"\.nmber is not a field of the declared class"):
        builder.build(payload % ',"nmber":2')
