"""Runs an asyncio event loop in a green thread, for `app.sync` in a process that eventlet has monkey-patched.

All green threads share asyncio's record of the running loop. So the loop clears that record whenever they run, or
Django would refuse their queries.
"""

import asyncio
import importlib
import sys
from typing import Any


def is_patched() -> bool:
    """Whether eventlet has replaced the threads of this process."""
    patcher = sys.modules.get("eventlet.patcher")
    return patcher is not None and bool(patcher.is_monkey_patched("thread"))


class EventLoop(asyncio.SelectorEventLoop):
    """An event loop that counts as running only in its own green thread."""

    def __init__(self) -> None:
        selector = importlib.import_module("eventlet.green.selectors").SelectSelector()
        select = selector.select
        selector.select = lambda timeout: self._yielding(select, timeout)
        super().__init__(selector)

    def run_in_executor(self, *args: Any) -> Any:  # type: ignore[override]
        """Submits a call. Other green threads run while the executor starts one."""
        return self._yielding(super().run_in_executor, *args)

    def _yielding(self, call: Any, *args: Any) -> Any:
        # A loop that ends meanwhile also resets the hooks through which this one closes its connections.
        hooks = sys.get_asyncgen_hooks()
        asyncio._set_running_loop(None)
        sys.set_asyncgen_hooks(None, None)
        try:
            return call(*args)
        finally:
            asyncio._set_running_loop(self)
            sys.set_asyncgen_hooks(*hooks)
