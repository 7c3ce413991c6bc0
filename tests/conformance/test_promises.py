"""Job options keep the manual's promises in any combination.

ROTA_DEV_SEED repeats one history. ROTA_DEV_PROMISES_S runs further seeds on each store for so many seconds.
"""

import os
import time
from itertools import count
from random import Random

from tests.conformance.promises.history import History
from tests.conformance.queues import Queue, empty
from tests.levels import sized


@sized("histories", 8, soak=100)
async def test_random_histories_keep_the_promises(queue, histories, seed):
    if os.environ.get("ROTA_DEV_SEED"):
        histories = 1
    ends_at = time.monotonic() + float(os.environ.get("ROTA_DEV_PROMISES_S", "0"))
    for number, each in enumerate(count(seed), 1):
        if queue.memory:
            await History(Queue(random=Random(each)), each).run()
        else:
            await empty(queue.inner.database)
            await History(Queue(queue.inner), each).run()
        if number >= histories and time.monotonic() >= ends_at:
            break
    print(f"{number} histories")
