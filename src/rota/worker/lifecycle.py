"""The states of a worker from its start to its shutdown, and the transitions between them."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, Literal

Event = Literal["limit", "drain", "resume", "replace", "idle", "stop", "force"]
"""What changes the state:

- `limit`: The worker has reached its limit of jobs or memory.
- `drain`: It takes no jobs because of a stuck thread or a long job, and no other process takes over.
- `resume`: Its stuck threads have ended.
- `replace`: It has asked its supervisor for a replacement.
- `idle`: The last job of a recycled or replaced worker has ended.
- `stop` and `force`: `Worker.stop` was called, without or with `now`.
"""


class Lifecycle(Enum):
    """The state of a worker."""

    RUNNING = auto()
    DRAINING = auto()
    """It has a stuck thread and no supervisor. It resumes if the thread ends."""
    REPLACED = auto()
    """Another process takes the new jobs, and this one finishes its own."""
    RECYCLING = auto()
    """It waits for its jobs before a restart. It stays ready, because the gap is short."""
    RECYCLING_UNREADY = auto()
    """The same, but a long job or a stuck thread delays the restart."""
    RESTARTING = auto()
    """It shuts down after `RECYCLING`."""
    RESTARTING_UNREADY = auto()
    """It shuts down after `RECYCLING_UNREADY`."""
    STOPPING = auto()
    """It shuts down for good, and gives its jobs the grace period."""
    STOPPING_NOW = auto()
    """The same without the grace period."""

    def after(self, event: Event) -> Lifecycle:
        """Returns the next state, which is this one if the event does not apply."""
        if event == "force" or (event == "stop" and self in (Lifecycle.STOPPING, Lifecycle.STOPPING_NOW)):
            return Lifecycle.STOPPING_NOW
        return Lifecycle.STOPPING if event == "stop" else _NEXT[event].get(self, self)


RECYCLING: Final = frozenset({Lifecycle.RECYCLING, Lifecycle.RECYCLING_UNREADY})
RESTARTING: Final = frozenset({Lifecycle.RESTARTING, Lifecycle.RESTARTING_UNREADY})
READY: Final = frozenset({Lifecycle.RUNNING, Lifecycle.RECYCLING, Lifecycle.RESTARTING})
"""In all other states, a readiness check reports `draining`."""

_DRAINED: Final = {
    Lifecycle.RUNNING: Lifecycle.DRAINING,
    Lifecycle.RECYCLING: Lifecycle.RECYCLING_UNREADY,
    Lifecycle.RESTARTING: Lifecycle.RESTARTING_UNREADY,
}
_NEXT: Final[Mapping[Event, Mapping[Lifecycle, Lifecycle]]] = {
    "limit": {Lifecycle.RUNNING: Lifecycle.RECYCLING, Lifecycle.DRAINING: Lifecycle.RECYCLING_UNREADY},
    "drain": _DRAINED,
    "resume": {drained: ready for ready, drained in _DRAINED.items()},
    "replace": {
        **dict.fromkeys((Lifecycle.RUNNING, *RECYCLING), Lifecycle.REPLACED),
        **dict.fromkeys(RESTARTING, Lifecycle.STOPPING),
    },
    "idle": {
        Lifecycle.RECYCLING: Lifecycle.RESTARTING,
        Lifecycle.RECYCLING_UNREADY: Lifecycle.RESTARTING_UNREADY,
        Lifecycle.REPLACED: Lifecycle.STOPPING,
    },
}
