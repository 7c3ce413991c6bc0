"""Which waits of a handler are reported."""

from rota.model.lease import Lease
from rota.queue.fleet.handler_waits import HandlerWait, RunWaits


def test_a_call_counts_once_it_lasts_and_until_it_is_over():
    waits = RunWaits(Lease("job", 3))
    waits.blocked("call", "other", 10, has_timeout=False)
    assert waits.lasting(10.5) is None
    assert waits.lasting(12) == HandlerWait("job", 3, ["other"], may_end=False)
    waits.over("call")
    assert waits.lasting(13) is None


def test_lookups_count_only_while_they_are_repeated():
    waits = RunWaits(Lease("job", 3))
    for now in (0, 5, 10):
        assert waits.lasting(now) is None
        waits.polled("other", now)
    assert waits.lasting(15) == HandlerWait("job", 3, ["other"], may_end=True)
    assert waits.lasting(30) is None
