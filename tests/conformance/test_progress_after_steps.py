"""Each store keeps a progress report only if the steps that came before it are stored."""

import json

import pytest

from rota.queue.job import Outcome
from rota.queue.progress import Progress, as_bitmap
from rota.queue.steps import Begin, Succeeded
from tests.conformance.step_calls import started, write_all


@pytest.mark.parametrize("way", ["renewal", "retry", "failure", "release"])
async def test_progress_needs_the_steps_before_it(queue, way):
    for numbers, is_stored in [
        ((), True),
        ((1,), True),
        ((1, 9), True),
        ((1, 2, 9), False),
        ((3,), False),
        ((99,), False),
    ]:
        lease = await started(queue)
        await write_all(
            queue, Succeeded(lease, "first", 1, "null"), Begin(lease, "begun", 3), Succeeded(lease, "last", 9, "null")
        )
        await queue.renew(lease, progress=Progress({"page": 1}, 0))
        after = as_bitmap(sum(1 << number for number in numbers))
        last = {"progress": '{"page": 2}', "progress_step": 9, "progress_after": after}
        if way == "renewal":
            assert await queue.renew(lease, progress=Progress({"page": 2}, 9, after))
        elif way == "release":
            assert await queue.release_one(lease, wait_s=60, **last)
        else:
            assert await queue.finish_one(lease, Outcome.RETRY if way == "retry" else Outcome.FAILED, wait_s=60, **last)
        assert json.loads((await queue.row(lease.job_id)).progress) == {"page": 2 if is_stored else 1}, numbers
