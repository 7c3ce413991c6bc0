"""Decides whether a receipt is a call's result, or whether another exec server gets the call. This module is pure.

Three receipts say more about the server than about the call: a refusal, a failed trial of a resting server, and a
command that a shutdown has stopped. A task that passes `check=False` would take each of them for the command's result.
"""

from enum import Enum, auto

from msgspec import Struct

from rota.slots.messages import EndedBy, Fault, Receipt


class Ending(Enum):
    """What happens with a receipt."""

    DELIVER = auto()  # The caller gets it.
    MOVE = auto()  # The call goes to another server. The caller gets the receipt only if there is none.
    HAND_BACK = auto()  # The caller gets `ExecStopped`, which requeues its job without using a try.


class CallFacts(Struct, frozen=True, kw_only=True):
    """What the client knows about a call that has not succeeded.

    Attributes:
        is_trial: Whether it was the trial of a resting server.
        may_repeat: Whether it belongs to a job that may run more than once.
        can_resend: Whether its input can be read again, and none of its output has been passed on.
        has_other_server: Whether a server is connected that could run it, and on which its job has not failed.
    """

    is_trial: bool
    may_repeat: bool
    can_resend: bool
    has_other_server: bool


def ending_of(receipt: Receipt, call: CallFacts) -> Ending:
    """Returns what happens with the receipt of a call that has not succeeded."""
    if receipt.ended_by == EndedBy.STOPPED:
        return Ending.HAND_BACK if call.may_repeat else Ending.DELIVER
    is_failed_trial = call.is_trial and call.may_repeat
    if receipt.ended_by != EndedBy.REFUSED and not is_failed_trial:
        return Ending.DELIVER
    if call.can_resend:
        return Ending.MOVE
    if call.may_repeat and call.has_other_server:
        return Ending.HAND_BACK
    return Ending.DELIVER


def blames_server(receipt: Receipt) -> bool:
    """Returns whether a receipt is a refusal that a healthy server would not have sent."""
    return receipt.ended_by == EndedBy.REFUSED and (receipt.retryable or receipt.fault == Fault.SERVER)
