"""Runs the real claim planner in virtual time, as `rota.worker.claiming.io.driver` does with asyncio."""

from functools import partial
from math import inf

from rota.errors import DatabaseAway
from rota.worker.claiming import events
from rota.worker.claiming.wake_ups import SUBSCRIPTION_S

CLAIMS = ("claim", "claim_turns", "claim_shared", "refill")


class ClaimDriver:
    """The base of simulated workers.

    A subclass has `world`, `holder`, `planner`, `clock`, `_on_loop`, `_start`, `_give_back` and `_held_ids`. One that
    runs steps also has `idle_runs`, and one that opens sessions has `_end_wait`.
    """

    statement = None
    """The statement in flight."""
    _timer_at = inf

    def handle(self, event, *, not_before=-inf):
        """Passes an event to the planner, carries out its commands, and sends its next statement."""
        now = max(self.clock(), not_before)
        for command in self.planner.handle(event, now):
            if isinstance(command, events.Start):
                self._start(command)
            elif isinstance(command, events.GiveBack):
                self._give_back(command.jobs)
            elif isinstance(command, events.Relay):
                self._relay(command.kinds)
            elif isinstance(command, events.Continue) and command.wait.reason == "awaits_runner":
                self._end_wait(command.wait.job)
            elif isinstance(command, events.Continue):
                self.idle_runs.resumed(command.wait.job.lease)
        if self.statement is None:
            self.statement = self.planner.next(now)
            if self.statement is not None:
                self._send(self.statement)
        if (at := self.planner.wake_at) < self._timer_at:
            self._timer_at = at
            self._on_loop(at - now, partial(self._on_timer, at))

    def _relay(self, kinds):
        def answered(result):
            if isinstance(result, DatabaseAway):
                self._relay(kinds)
            elif result:
                self.handle(events.BecameDue(list(result)))
                self.world.call("relay", self.holder, kinds=list(result), answer=answered)

        self.world.call("next_priorities", kinds, answer=answered)

    def _on_timer(self, at):
        if at == self._timer_at:
            self._timer_at = inf
            self.handle(events.TimerFired(), not_before=at)

    def _send(self, statement):
        def disown(before):
            self._call("disown", self.holder, known=[*self._held_ids(), *statement.prefetched], before=before)

        match statement:
            case events.Claim(requests, None):
                self._call("claim_turns" if requests[0].limits else "claim", requests, holder=self.holder)
            case events.Claim(requests, places, refill=kinds):
                options = {"places": places, "holder": self.holder, "arrivals_s": statement.arrivals_s}
                if kinds:
                    self._call("refill", requests, kinds=kinds, number=0, queues=["default"], **options)
                else:
                    self._call("claim_shared", requests, **options)
            case events.Subscribe(kinds, no_slot, has_jobs):
                load = {"no_slot": no_slot, "has_jobs": has_jobs}
                self._call("wait", self.holder, kinds=sorted(kinds), seconds=SUBSCRIPTION_S, **load)
            case events.CheckPrefetch():
                self._call("_may_prefetch", self.holder)
            case events.Disown():
                self._call("clock", then=disown)

    def _call(self, name, *args, then=None, **options):
        def answered(result):
            if isinstance(result, DatabaseAway):
                self._on_loop(self.world.network.timeout_s / 15, partial(self._finish, events.Failed()))
            elif then is not None:
                self._on_loop(0, partial(then, result))
            else:
                self._on_loop(0, partial(self._finish, events.Replied(result)))

        self.world.call(name, *args, answer=answered, **options)

    def _finish(self, event):
        self.statement = None
        self.handle(event)
