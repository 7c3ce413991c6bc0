"""Makes the sender of a signal and the job agree on whether the signal came in time for a wait that can be cancelled.

The store refuses a signal once a *rival* of its wait has had its event, or the run has *closed* the wait. A signal that
it has accepted counts from when it was sent, so other events wait until the sender's transaction has ended.
"""

import asyncio
from collections.abc import Awaitable, Callable

from msgspec import structs

from rota.queue.steps import TIMEOUT_NAME, WAITING, Close, Probe, SetRivals, Step, StepState, StepType, timer_of
from rota.steps.events import is_in_time
from rota.steps.io.branches import Branches
from rota.steps.io.call import Call
from rota.steps.io.first import own_branch
from rota.steps.io.services import StepServices
from rota.steps.replay import RECHECK_S, Replay

Check = Callable[[Call, Step], Awaitable[Step]]
"""Returns a step as it is, or waiting again if it rejects its value."""


class SignalRaces:
    """The waits of one run.

    Attributes:
        last_outcome: The step that the handler has received last.
    """

    def __init__(self, services: StepServices, branches: Branches) -> None:
        self.last_outcome: Step | None = None
        self._services = services
        self._branches = branches

    async def store_rivals(self, call: Call, step: Step) -> Step:
        """Stores the steps whose end cancels a wait that has no signal yet, and returns its step."""
        if step.type is not StepType.WAIT or step.state is not WAITING:
            return step
        stored = set(step.rivals or ())
        # A replay finds its timeouts only once it is idle.
        rivals = {*call.timeout_sleeps, *filter(TIMEOUT_NAME.search, stored)}
        if not call.blocking and (branch := own_branch()) is not None:
            await asyncio.sleep(0)  # The other branches make their calls.
            names, calls = branch.rivals(), self._branches.scheduler.calls.copy()
            rivals |= names
            # A join with a timeout is itself a race, whose calls may not have begun.
            rivals |= {timer_of(name) for name in names if name not in calls or calls[name].type is StepType.JOIN}
        if rivals == stored:
            return step
        ordered = sorted(rivals)
        await self._write(call, SetRivals(self._services.job.lease, call.name, call.number, tuple(ordered)))
        return structs.replace(step, rivals=ordered)

    async def await_senders(self, call: Call, step: Step, replay: Replay) -> None:
        """Holds back a call's event while an open transaction has a signal for another wait, which may be earlier."""
        scheduler = self._branches.scheduler
        if call.is_next or scheduler.is_unrivalled(call):
            return
        with scheduler.lock:
            waits = (other for other in scheduler.calls.values() if other.type is StepType.WAIT)
            names = {other.name for other in waits if other.event is None and not other.is_abandoned}
        names |= {name for name in replay.open_waits if name not in replay.position.called}
        names.discard(call.name)
        if names:
            await self._hold(call, step, tuple(sorted(names)))
            # A signal may have been committed since its wait was read.
            call.is_compared = False

    async def close(self, call: Call) -> None:
        """Lets the store refuse the signal of a wait that the handler has cancelled."""
        if call.type is StepType.WAIT and not call.is_closed:
            call.is_closed = True
            await self._write(call, Close(self._services.job.lease, call.name, call.number))

    async def signal_in_time(self, call: Call, check: Check) -> Step | None:
        """Returns the step of a cancelled wait if its signal was sent in time, and can still take effect.

        That is so in a loser of `ctx.first`, and inside a timeout of its own task. Any other caller has gone on.
        """
        if call.type is not StepType.WAIT or call.is_abandoned:
            return None
        is_timed_out = self._is_timed_out(call)
        if not (is_timed_out or _is_loser(call)):
            return None
        has_winner = not is_timed_out and self._branches.scheduler.turns.received > call.after_turn
        winner = self.last_outcome if has_winner else None
        await self.close(call)
        step = await self._hold(call, Step(call.name, call.type, WAITING), (call.name,))
        if step.number is None or step.state is not StepState.DONE or not is_in_time(step, winner):
            return None
        step = await check(call, step)
        return step if step.state is StepState.DONE and (is_timed_out or _is_loser(call)) else None

    def received_after_cancel(self, call: Call, step: Step) -> None:
        """Lets a cancelled wait that returns its signal win its race. A timeout still ends the rest of its block."""
        if call.task is None or call.type is not StepType.WAIT or step.state is not StepState.DONE:
            return
        if _is_loser(call) and (branch := own_branch()) is not None:
            branch.race.in_time.append(branch.key)
        for timer in call.timeouts or ():
            call.task.get_loop().call_soon(timer.cancel_again)

    def _is_timed_out(self, call: Call) -> bool:
        """Returns whether only a timeout in memory has cancelled a call. A stored one has taken its turn first."""
        if call.task is None or call.task.cancelling() != 1:
            return False
        timeouts = self._branches.scheduler.timeouts
        expired = [timer for timer in call.timeouts or () if timer.handle.expired()]
        sleeps = [timeouts.sleep_of(timer) for timer in expired] if timeouts else []
        return bool(expired) and not any(sleep is not None and sleep.done() for sleep in sleeps)

    async def _hold(self, call: Call, step: Step, signals: tuple[str, ...]) -> Step:
        """Lets a call wait until no open transaction has one of these signals. Returns its step as it is then."""
        probe = Probe(self._services.job.lease, call.name, call.number, call.type, signals)
        while (read := await self._write(call, probe)).is_being_signalled:
            waiting = structs.replace(step, state=WAITING, due_in_s=RECHECK_S)
            await self._branches.wait_for_event(call, waiting, is_decided=True)
        return read

    async def _write(self, call: Call, write: SetRivals | Close | Probe) -> Step:
        written = await self._services.write(write, blocking=call.blocking)
        # Unlike `accepted`, reading a step again is no progress.
        return written if isinstance(written, Step) else self._branches.accepted(call.name, call.type, written)


def _is_loser(call: Call) -> bool:
    """Returns whether only its race has cancelled a call, and still waits for it."""
    if call.task is None or call.task.cancelling() != 1:
        return False
    branch = own_branch()
    return branch is not None and branch.race.awaits_losers
