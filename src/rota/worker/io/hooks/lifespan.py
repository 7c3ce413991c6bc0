"""Starts and tears down the lifespan hooks of one process, and holds the state that they yield."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from rota.errors import SettingsError
from rota.io.logs.log import get_logger
from rota.io.process.supervision import ports
from rota.worker.completions.tracebacks import handler_frames
from rota.worker.completions.transitions import describe_error
from rota.worker.io.hooks.calls import HookCall, Step, TaskCall
from rota.worker.io.hooks.registry import Hook
from rota.worker.io.hooks.state import State

log = get_logger("rota.worker")


class LifespanError(SettingsError):
    """A lifespan hook failed to start. Unlike an invalid setting, the cause may pass."""


class Lifespan:
    """The lifespan hooks of a worker, a child process or a test.

    Args:
        hooks: The hooks, in the order in which they start.

    Attributes:
        state: The merged mappings that the hooks have yielded. A later hook's entry replaces an earlier one's.
    """

    def __init__(self, hooks: Sequence[Hook]) -> None:
        self._hooks = hooks
        self._started: list[HookCall] = []
        self._entries: dict[str, Any] = {}
        self.state = State(self._entries)

    async def start(self, make_call: Callable[[Hook], HookCall], *, on_timeout: Callable[[str], None]) -> None:
        """Runs each hook up to its `yield`. Call `stop` afterwards, even if this fails.

        Args:
            make_call: Decides where a hook runs, and how long its start and its teardown may take.
            on_timeout: Called from another thread, with a message, when either takes longer.

        Raises:
            LifespanError: A hook raised an exception, did not yield, or yielded something other than a mapping.
        """
        for hook in self._hooks:
            call = make_call(hook)
            call.on_timeout = lambda late: on_timeout(self._log_timeout(late))
            step = await call.step()
            if step.error is not None:
                if ports.to_report(step.error):  # Nothing is logged, because the next start can succeed.
                    raise LifespanError(f"The {hook} needs a port that is in use.") from step.error
                raise LifespanError(_log_failure(call, "failed to start", step.error)) from step.error
            if not step.yielded:
                raise LifespanError(_log_failure(call, "returned without yielding. It must yield once."))
            self._started.append(call)
            if step.value is not None and not isinstance(step.value, Mapping):
                problem = f"yielded a {type(step.value).__name__}. Yield a dict, such as {{'name': value}}, or nothing."
                raise LifespanError(_log_failure(call, problem))
            self._entries.update(step.value or {})
            if isinstance(call, TaskCall) and call.task is not None:
                call.task.add_done_callback(self._on_task_done)

    async def stop(self) -> list[BaseException]:
        """Runs the rest of each started hook, in reverse order. Returns their exceptions, which are logged."""
        errors = []
        while self._started:
            call = self._started.pop()
            if (error := (await call.finish()).error) is not None:
                _log_failure(call, "failed in its teardown", error)
                errors.append(error)
        self._entries.clear()
        return errors

    def _on_task_done(self, task: asyncio.Task[Step]) -> None:
        """Reports a hook that has left its `yield` early, as when a task of its task group fails."""
        for call in self._started:
            if isinstance(call, TaskCall) and call.task is task:
                self._started.remove(call)
                _log_failure(call, "ended before its process", None if task.cancelled() else task.result().error)
                return

    def _log_timeout(self, call: HookCall) -> str:
        problem = f"has not finished this line within {call.slow_s:g} s. If it needs longer, raise lifespan_timeout_s."
        return _log_failure(call, problem)


def _log_failure(call: HookCall, problem: str, error: BaseException | None = None) -> str:
    """Logs what is wrong with a hook, and returns the message."""
    message = f"The {call.hook} ({call.place}) {problem}"
    if error is None:
        log.error("a hook failed", hook=str(call.hook), error=message)
        return message
    message = f"{message}: {describe_error(error)}"
    log.error("a hook failed", hook=str(call.hook), error=message, exc_info=(type(error), error, handler_frames(error)))
    return message
