"""Reports to the host when a run is idle, and gets a slot before the run continues. See `rota.steps.idle`."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial

from rota.steps import idle
from rota.steps.idle import Evict, Idle, Resume
from rota.steps.io.services import StepServices


class Idler:
    """One run's side of that exchange. Hold `lock` to call its methods.

    Args:
        on_reply: Called in any thread when a step may be able to continue, or the run must be suspended.

    Attributes:
        report: The last report, until the run has a slot again.
        eviction: Set when the run must be suspended.
    """

    def __init__(self, services: StepServices, lock: threading.RLock, on_reply: Callable[[], None]) -> None:
        self.report: Idle | None = None
        self.eviction: Evict | None = None
        self._services = services
        self._lock = lock
        self._on_reply = on_reply
        self._watch: Future[Evict | None] | None = None
        self._slot: Future[Evict | None] | None = None

    @property
    def is_watched(self) -> bool:
        """Whether the host looks out for the run's events."""
        return self._watch is not None

    def stay(self, report: Idle, *, idle_s: float) -> None:
        """Reports that the run is idle, unless the host knows that."""
        services = self._services
        if report == self.report and (self._watch is not None or self.eviction is not None):
            return
        services.pause_timeout()
        self.report, self.eviction, self._slot = report, None, None
        self._watch = services.ask_worker(report)
        if self._watch is not None:
            self._watch.add_done_callback(self._watch_ended)
            return
        services.progressed()
        patience_s = idle.patience_in_test_s(report) if services.runs_alone else report.patience_s
        if idle_s >= patience_s and not report.must_stay:
            self.eviction = self.evict(report.replays, idle_s=idle_s)

    def evict(self, replays: int, *, idle_s: float) -> Evict:
        """Returns the eviction of a run that may be working."""
        services = self._services
        return Evict(None if services.runs_alone else idle.replay_in_s(replays, idle_s=idle_s, random=services.random))

    def resume(self, *, after_event: bool) -> Future[Evict | None] | None:
        """Asks for a slot. Returns the pending reply, or None if the run has one."""
        if self.report is not None and self._slot is None:
            self._watch = self.eviction = None
            self._slot = self._services.ask_worker(Resume(after_event))
            if self._slot is None:
                self._resumed(None, after_event=after_event)
            else:
                self._slot.add_done_callback(partial(self._resumed, after_event=after_event))
        return self._slot

    def _watch_ended(self, reply: Future[Evict | None]) -> None:
        with self._lock:
            if reply is self._watch:
                self._watch, self.eviction = None, reply.result()
                self._on_reply()

    def _resumed(self, reply: Future[Evict | None] | None, *, after_event: bool) -> None:
        with self._lock:
            if reply is self._slot:
                self._services.resume_timeout(restart=after_event)
                if reply is None or reply.result() is None:
                    self.report = self._slot = None
