"""Applies the limits that operators have set in place of the code's to a running worker."""

from collections.abc import Mapping, MutableMapping
from dataclasses import replace

from rota.io.logs.log import get_logger
from rota.queue.limits import Override
from rota.worker.claiming.events import KindChanged
from rota.worker.claiming.io.driver import ClaimLoop
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.executor import Executor
from rota.worker.io.registration import Registration

log = get_logger("rota.worker")


class LimitOverrides:
    """The overrides of one worker.

    Args:
        handlers: The handlers by kind, with the code's limits. The parts of the worker share this mapping.
        executor: Runs the jobs.
        registration: Reports the limit of each kind.
        claim_loop: Notified of each kind whose limits have changed.
    """

    def __init__(
        self,
        handlers: MutableMapping[str, Handler],
        *,
        executor: Executor,
        registration: Registration,
        claim_loop: ClaimLoop,
    ) -> None:
        self._handlers = handlers
        self._executor = executor
        self._registration = registration
        self._claim_loop = claim_loop
        # A kind with a limit of 0 stays off on this worker.
        self._declared = {name: handler.kind for name, handler in handlers.items() if handler.kind.limit}
        self._applied: Mapping[str, Override] | None = {}

    def add(self, handler: Handler) -> None:
        """Adds a handler to the worker. The next poll applies its override."""
        self._handlers[handler.kind.name], self._declared[handler.kind.name] = handler, handler.kind
        self._applied = None

    def apply(self, overrides: Mapping[str, Override]) -> None:
        """Puts the overrides that a poll has returned into effect. Any other kind returns to the code's limits."""
        if overrides == self._applied:
            return
        self._applied = overrides
        for name, declared in self._declared.items():
            handler, override = self._handlers[name], overrides.get(name, Override())
            limit, limits = override.worker or declared.limit, override.applied_to(declared.limits)
            is_default = declared.has_default_limit and not override.worker
            if (limit, limits, is_default) == (handler.kind.limit, handler.kind.limits, handler.kind.has_default_limit):
                continue
            kind = replace(handler.kind, limit=limit, limits=limits, has_default_limit=is_default)
            self._handlers[name] = replace(handler, kind=kind)
            self._executor.allow_threads(max(0, limit - handler.kind.limit))
            self._registration.add_kind(name, limit)
            self._claim_loop.claimer.returned([name])
            if limits.limits_concurrency:
                self._claim_loop.claimer.limited(name)
            self._claim_loop.handle(KindChanged(kind))
            log.info("limits changed", kind=name, limit=limit, limits=limits.as_dict())
