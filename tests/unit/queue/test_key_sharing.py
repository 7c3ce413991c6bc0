"""Equal calls, and synchronous results. tests/conformance/test_key_sharing.py has the other rules."""

import pytest

import rota
from rota.queue.key_sharing import KeyUser
from rota.testing import in_memory


@pytest.mark.parametrize(("payload", "is_equal"), [('{"b":2,"a":1}', True), ('{"a":true,"b":2}', False), ("{}", False)])
def test_calls_are_compared_by_their_values(payload, is_equal):
    first = KeyUser("refresh", '{"a": 1, "b": 2}', "acme", is_inherited=True)
    assert first.can_share(first._replace(tenant="globex", payload=payload)) == is_equal


def test_a_synchronous_caller_does_not_get_the_result_of_another_task():
    app, key = rota.App(), rota.open_key("k")
    with in_memory(app):
        app.sync.enqueue("invoice", dedupe=key)
        new = app.new("report", dedupe=key)
        for job in (app.sync.enqueue(new), *app.sync.enqueue_many([new]), *app.sync.enqueue_batch([new]).jobs):
            for read in (app.sync.result, app.sync.stream):
                with pytest.raises(rota.EnqueueError, match="report was dropped"):
                    read(job)
