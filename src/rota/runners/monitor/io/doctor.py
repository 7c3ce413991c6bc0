"""Runs all checks of `rota doctor`, for the command and the console.

It is in this package because no lower one may import both the queue and the runners.
"""

from rota.io.postgres.database import Database
from rota.queue.io.machines import MachineStore
from rota.queue.monitor.fleet_health import examine_fleet
from rota.queue.monitor.health import Check, examine
from rota.queue.monitor.io.conditions import check_conditions
from rota.queue.monitor.io.health import (
    WAITS_EXAMINED_MAX,
    WAITS_EXAMINED_ON_PAGES_MAX,
    check_schedules,
    check_storage,
    check_waits,
    read_fleet,
    read_health,
)
from rota.queue.monitor.io.statistics import Spawn
from rota.queue.monitor.io.webhooks import troubled_targets
from rota.queue.monitor.machine_health import examine_machines
from rota.queue.monitor.webhook_health import examine_webhooks
from rota.runners.monitor.health import examine_runners
from rota.runners.monitor.io.status import QUERY_TIMEOUT_S, RunnerStatus
from rota.settings import Settings


async def run_checks(
    database: Database, settings: Settings, *, gateway_timeout_s: float = QUERY_TIMEOUT_S, spawn: Spawn | None = None
) -> list[Check]:
    """Checks the database, the workers, the webhooks and the runners. A page gives `spawn`, for `Statistics`.

    Raises:
        DatabaseError: The database is unavailable, or a query failed.
        SettingsError: The trusted certificates cannot be read.
    """
    health = await read_health(database)
    # The workers cannot be queried in an outdated schema, and a standby does not have their rows.
    if health.missing or health.in_recovery:
        return examine(health)
    runners = await RunnerStatus(database, settings, timeout_s=gateway_timeout_s).health()
    fleet = examine_fleet(await read_fleet(database, spawn=spawn))
    waits = await check_waits(
        database, examined_max=WAITS_EXAMINED_MAX if spawn is None else WAITS_EXAMINED_ON_PAGES_MAX
    )
    waits += await check_conditions(database)
    webhooks = examine_webhooks(await troubled_targets(database))
    schedules = await check_schedules(database)
    storage = await check_storage(database) if spawn is None else []  # a page would repeat it several times a minute
    machines = examine_machines(await MachineStore(database).resting())
    return examine(health) + storage + fleet + waits + schedules + webhooks + examine_runners(runners) + machines
