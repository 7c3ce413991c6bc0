"""Tools for testing an application that uses Rota: an in-memory queue, and a clock that the test controls.

```python
with rota.testing.in_memory(app) as queue:
    await app.enqueue(thumbnail, Thumbnail("a.mp4"))
    queue.assert_enqueued(thumbnail, count=1)
    await queue.drain()
```

Handlers run in the test's own process and thread, under the same rules as in a worker. For tests against a real
database, use `drain` and `assert_enqueued_on`. `rota.testing.fixtures` provides pytest fixtures, and is the only module
that needs pytest.
"""

from rota.testing.added import Added
from rota.testing.answers import Answers, Asked
from rota.testing.clock import FakeClock
from rota.testing.database import (
    assert_enqueued_on,
    assert_enqueued_on_sync,
    assert_not_enqueued_on,
    assert_not_enqueued_on_sync,
    drain,
)
from rota.testing.memory import Memory, in_memory
from rota.testing.ran import Logged, Ran

__all__ = [
    "Added",
    "Answers",
    "Asked",
    "FakeClock",
    "Logged",
    "Memory",
    "Ran",
    "assert_enqueued_on",
    "assert_enqueued_on_sync",
    "assert_not_enqueued_on",
    "assert_not_enqueued_on_sync",
    "drain",
    "in_memory",
]
