"""Gives the earliest turn among concurrent receives to the one with the oldest message.

Each receive takes a message of its own topic, and stores its turn only once that turn has come. Until then, the
receives can exchange their turns. One that has timed out gives way to a message that was sent in time.
"""

import math
from collections.abc import Callable, Mapping

from rota.queue.steps import StepType
from rota.steps.io.call import Call


def oldest_receive(
    first: Call, calls: Mapping[str, Call], parked: Mapping[str, Call], release: Callable[[Call], None]
) -> Call | None:
    """Returns the receive that gets the turn of `first`, or None while another one may still find an older message."""
    receives = [call for call in calls.values() if call.type is StepType.RECEIVE and call.cancellation is None]
    if any(call.name not in parked or call.is_waking for call in receives):
        return None
    holders = [call for call in receives if call.message_number is not None]
    if first.message_number is None and not any(_is_in_time(call, first) for call in holders):
        return first
    if not any(call.is_compared for call in holders):
        # A receive that waits may have asked the store before any of these messages were sent.
        for call in holders:
            call.is_compared = True
        if waiting := [call for call in receives if call.recheck_at < math.inf]:
            for call in waiting:
                release(call)
            return None
    return min(holders, key=lambda call: call.message_number or 0, default=first)


def _is_in_time(holder: Call, timed_out: Call) -> bool:
    assert holder.event_at is not None and timed_out.event_at is not None, "both have an outcome"
    return holder.event_at <= timed_out.event_at
