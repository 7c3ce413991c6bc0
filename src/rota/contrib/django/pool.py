"""Keeps a job from failing because other jobs hold all connections of Django's pool (`"pool"` in OPTIONS).

Such a pool is meant for short requests: by default it has four connections, and a wait of 30 seconds fails. A job keeps
waiting instead, and the pool grows by one connection when the wait has become too long.
"""

import functools
import threading
import time
from collections.abc import Callable
from typing import Any, Final

lazy from psycopg_pool import PoolTimeout, TooManyRequests

from rota.io import patches
from rota.io.logs.log import get_logger
from rota.io.postgres import shortage
from rota.worker.io.execution.current import start_connection_wait

GROW_DEFAULT_AFTER_S: Final = 1.0
"""How long a job waits for a pool whose size the project has not chosen."""
GROW_CHOSEN_AFTER_S: Final = 600.0
"""The same for a chosen size. The jobs that hold the connections may be waiting for this one."""

_lock = threading.Lock()
log = get_logger("rota.worker")


def let_jobs_wait(connection: Any, params: dict[str, Any]) -> None:
    """Wraps `getconn` of this connection's pool, if it has one. Outside a job, nothing changes."""
    if (pool := getattr(connection, "pool", None)) is None or "getconn" in vars(pool):
        return
    options, driver = connection.settings_dict["OPTIONS"]["pool"], connection.Database
    is_chosen = options is not True and bool({"min_size", "max_size"} & set(options))
    get = functools.partial(_get, pool, is_chosen=is_chosen, probe=lambda: driver.connect(**params).close())
    patches.install(pool, "getconn", lambda _: get, reason="let a job wait for Django's pool", takes=["timeout"])


def _get(pool: Any, timeout: float | None = None, *, is_chosen: bool, probe: Callable[[], None]) -> Any:
    if timeout is not None or (job := start_connection_wait()) is None:
        return type(pool).getconn(pool, timeout)
    patience_s = min(GROW_CHOSEN_AFTER_S if is_chosen else GROW_DEFAULT_AFTER_S, shortage.TIMEOUT_SHARE * job.timeout_s)
    grown_at = probed_at = time.monotonic()
    while True:
        try:
            return type(pool).getconn(pool, shortage.CHECK_S)
        except (PoolTimeout, TooManyRequests) as error:
            if not job.keep_lease():
                raise
            if isinstance(error, TooManyRequests):
                time.sleep(shortage.CHECK_S)
        if (now := time.monotonic()) - probed_at >= pool.timeout:
            # A pool that cannot connect times out like one that is in use. This raises the server's own error.
            probe()
            probed_at = now
        if now - grown_at >= patience_s and _grow(pool, warn=is_chosen):
            grown_at = now


def _grow(pool: Any, *, warn: bool) -> bool:
    with _lock:
        if pool.get_stats()["pool_size"] < pool.max_size:
            return False
        pool.resize(pool.min_size, pool.max_size + 1)
    if warn:
        log.warning("Django's connection pool was enlarged for a waiting job", max_size=pool.max_size)
    return True
