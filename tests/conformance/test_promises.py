"""Job options keep the manual's promises in any combination.

ROTA_DEV_SEED repeats one history. ROTA_DEV_PROMISES_S runs further seeds on each store for so many seconds.
"""

import os
import time
from itertools import count
from random import Random

from tests.conformance.promises.history import History
from tests.conformance.queues import Queue, empty


async def test_random_histories_keep_the_promises(queue):
    first = os.environ.get("ROTA_DEV_SEED")
    histories = 1 if first else 100 if queue.memory else 30
    ends_at = time.monotonic() + float(os.environ.get("ROTA_DEV_PROMISES_S", "0"))
    for number, seed in enumerate(count(int(first or 0)), 1):
        if queue.memory:
            await History(Queue(random=Random(seed)), seed).run()
        else:
            await empty(queue.inner.database)
            await History(Queue(queue.inner), seed).run()
        if number >= histories and time.monotonic() >= ends_at:
            break
    print(f"{number} histories")
