"""The failures of steps stay in the error groups that they had on release 0.6.0.

A fingerprint depends on this file's name, and on the names and statements of the tasks below.
"""

import pytest

import rota
from rota.testing import in_memory


def decline():
    raise KeyError("card")


def plain():
    rota.current().step("pay", decline, max_tries=1)


async def coroutine():
    await rota.current().step("pay", decline, max_tries=1)


def own_exception():
    rota.current().step("pay", decline, max_tries=1, raises=KeyError)


@pytest.mark.parametrize(
    ("function", "fingerprint"),
    [(plain, "3ab67ba1912e620c"), (coroutine, "25e5f421634a2776"), (own_exception, "42a8cffafe44fbd0")],
)
def test_a_failed_step_keeps_its_fingerprint(function, fingerprint):
    app = rota.App()
    task = app.task(name="order", max_tries=1)(function)
    with in_memory(app) as queue:
        job = task.enqueue()
        queue.sync.drain()
        assert queue.tries(job.id)[-1].fingerprint == fingerprint
