"""Registers what a forked child must reset. Windows has no fork, but may import the modules that need this."""

import os
import sys
from collections.abc import Callable


def after_fork_in_child(reset: Callable[[], object]) -> None:
    """Calls a function in each child that this process forks."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=reset)


def is_uwsgi_master() -> bool:
    """Returns whether uWSGI forks its workers from this process, which it does without Python's own preparations.

    No other thread may exist then. A worker hangs if one was waiting for the GIL, or if it must join one at exit.
    """
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id"):
        return False
    # Without --master, its ID is 0. Mules and spoolers have no worker ID either.
    return uwsgi.worker_id() == 0 and uwsgi.masterpid() in (0, os.getpid())
