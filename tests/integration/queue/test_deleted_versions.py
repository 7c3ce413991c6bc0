"""A failed job stays outdated after retention has deleted the newer version, which it keeps for a shorter time."""

import pytest

from rota.queue.admin.io.retries import preview
from rota.queue.history.retention import Rule
from rota.queue.job import Outcome, replace_key
from tests.conformance.queues import Queue
from tests.conformance.step_calls import started
from tests.integration.queue.test_job_columns import store  # noqa: F401 - a fixture

# ruff: noqa: F811


@pytest.mark.parametrize(("payload", "outcome"), [('{"version": 2}', "needs_choice"), ("{}", "queued")])
async def test_a_filter_skips_a_job_whose_newer_version_is_deleted(store, payload, outcome):
    queue = Queue(store)
    old = await started(queue, dedupe=replace_key("k"))
    await queue.finish_one(old, Outcome.FAILED)
    queue.advance(1)
    await queue.finish_one(await started(queue, payload=payload, dedupe=replace_key("k")))
    queue.advance(60)
    assert (await queue.prune_by(Rule(None, False, 1))).removed == 1
    plans = await preview(store.database, [old.job_id], by_filter=True)
    assert plans[old.job_id].outcome == outcome
