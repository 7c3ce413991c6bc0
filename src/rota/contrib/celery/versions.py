"""Checks the version of Celery, and each of its internal names that this package uses."""

from collections.abc import Mapping
from pkgutil import resolve_name
from typing import Final

import celery

from rota.errors import SettingsError

OLDEST: Final = (5, 3, 6)
SUPPORTED: Final = "Rota supports Celery 5.3.6 to 5.7."
OF_ALL: Final = {
    "celery._state": "_get_active_apps",
    "celery.result:AsyncResult": "_maybe_reraise_parent_error _maybe_set_cache _parents",
    "celery.backends.base:KeyValueStoreBackend": "_ensure_not_eager _get_result_meta _set_with_state _store_result "
    "add_to_chord apply_chord chord_error_from_stack get_many on_chord_part_return set_chord_size wait_for_pending",
    "kombu.transport.virtual:Channel": "_inplace_augment_message _purge _restore _size",
    "kombu.transport.virtual:QoS": "_delivered",
    "kombu.transport.virtual:Transport": "_deliver",
}
OF_WORKERS: Final = {
    "celery.app.utils:Settings": "_to_keys",
    "celery.app.trace": "setup_worker_optimizations trace_task",
    "celery.beat:Scheduler": "apply_async apply_entry",
    "celery.worker.control:Panel": "data meta register",
    "celery.worker.request:Request": "_announce_revoked _context _terminate_on_ack "
    "on_accepted on_failure on_success on_timeout",
    "kombu.asynchronous:Hub": "_pop_ready",
    "multiprocessing.util": "_run_after_forkers",
}


def check(names: Mapping[str, str] = OF_ALL) -> None:
    """Raises `SettingsError` if Celery is too old, or if one of these objects lacks an attribute."""
    if celery.VERSION[:3] < OLDEST:
        raise SettingsError(f"Celery {celery.__version__} is too old. {SUPPORTED}")
    for owner, attributes in names.items():
        for name in attributes.split():
            try:
                getattr(resolve_name(owner), name)
            except ImportError, AttributeError:
                raise SettingsError(f"With Celery {celery.__version__}, {owner} lacks {name}. {SUPPORTED}") from None
