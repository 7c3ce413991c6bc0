"""Wires up and runs an exec server: configuration, broker, command runner, HTTP server and signals.

Measured run times are saved to the state folder once a minute if they have changed, and at shutdown. The configuration
is read only at startup and on SIGHUP, so a half-written file is never picked up.
"""

import asyncio
import os
import signal
import socket
from collections.abc import Callable, Coroutine
from dataclasses import fields
from typing import Any, Final

from rota.errors import SettingsError
from rota.io.logs.log import get_logger
from rota.io.process import gc_tuning
from rota.io.process.system.system_check import log_missing_features
from rota.io.process.trees.usage import SAMPLE_INTERVAL_S
from rota.model.ids import new_holder
from rota.settings import path_of
from rota.slots.runtimes import RunTimes
from rota.slots.server.broker import Broker
from rota.slots.server.config import ExecConfig, ServerSection
from rota.slots.server.io import legacy
from rota.slots.server.io.commands import Commands
from rota.slots.server.io.memory_limit import data_limit_enforced
from rota.slots.server.io.programs import missing_programs, watch_programs
from rota.slots.server.io.server import ExecServer, Listen
from rota.slots.server.io.state_files import StateFile
from rota.slots.server.policy import Rules

TIMES_FILE: Final = "times.json"
COLLECT_OBJECTS: Final = 2_000
"""Allocations between garbage collections. Each stream leaves about a hundred objects in cycles, holding kilobytes."""
RELOADABLE: Final = frozenset(
    {"drain_s", "offer_timeout_s", "fast_reserve", "fair_by", "weights", "weight_max", "floor", "pipe_hosts"}
)
"""The `[server]` settings that SIGHUP may change. Sockets, folders and credentials are fixed at startup."""
SAVE_S: Final = 60.0
"""The interval for saving run times. A crash loses at most this much of the statistics."""

log = get_logger("rota.execserver")


def rules_of(config: ExecConfig, instance_id: str) -> Rules:
    """Returns the part of the configuration that the broker needs, with the programs that are missing now."""
    server = config.server
    return Rules(
        instance_id=instance_id,
        services={name: service.waitgroup for name, service in config.services.items()},
        waitgroups={name: group.processes for name, group in config.waitgroups.items()},
        offer_timeout_s=server.offer_timeout_s,
        fair_by=server.fair_by,
        weights=server.weights,
        weight_max=server.weight_max,
        floor=server.floor,
        fast_reserve=server.fast_reserve,
        frame_bytes_max=server.frame_bytes_max,
        missing=missing_programs(config),
        signatures={name: service.signature for name, service in config.services.items()},
    )


async def run_exec_server(
    config: ExecConfig,
    *,
    started: Callable[[ExecServer], None],
    on_signals: Callable[[Callable[[], None]], None],
    reload_config: Callable[[], ExecConfig] | None = None,
) -> int:
    """Runs an exec server until a signal drains it. A second signal terminates the remaining commands.

    Args:
        config: The configuration.
        started: Called once the server is listening.
        on_signals: Registers the callback for shutdown signals.
        reload_config: Reads the configuration again on SIGHUP; `None` disables reloading.

    Returns:
        The exit status, 0.

    Raises:
        SettingsError: The address, certificate, token or state folder cannot be used.
    """
    section = config.server
    times = None if section.state is None else StateFile(path_of(section.state) / TIMES_FILE)
    load = RunTimes((times.load(dict[str, Any]) if times is not None else None) or {})
    instance_id = new_holder(host=socket.gethostname()[:60], pid=os.getpid())
    broker = Broker(rules_of(config, instance_id), load)
    runners: list[Commands] = []

    def commands(ended: Any, moved: Any) -> Commands:
        runner = Commands(
            config.services,
            ended=ended,
            moved=moved,
            scratch=None if section.scratch is None else path_of(section.scratch),
            state=None if section.state is None else path_of(section.state),
            pipe_hosts=_pipe_hosts(config),
        )
        runner.open()
        runners.append(runner)
        return runner

    listen = Listen(section.host, section.port, section.token, section.tls_cert, section.tls_key)
    legacy_routes = legacy.LegacyRoutes()
    server = ExecServer(broker, listen, commands, routes=legacy_routes.routes)
    drain_requested, stop_requested = asyncio.Event(), asyncio.Event()
    current_config = config

    def on_signal() -> None:
        (stop_requested if drain_requested.is_set() else drain_requested).set()

    def on_hangup() -> None:
        nonlocal current_config
        assert reload_config is not None, "the handler is installed only if reloading is enabled"
        try:
            new_config = reload_config()
            check_reloadable(config, new_config)
        except SettingsError as error:
            log.error("the configuration is not taken; the one before stands", error=str(error))
            return
        current_config = new_config
        for runner in runners:
            runner.reconfigure(new_config.services, pipe_hosts=_pipe_hosts(new_config))
        server.driver.reload(rules_of(new_config, instance_id))
        log.info("configuration read again", services=len(new_config.services), waitgroups=len(new_config.waitgroups))

    on_signals(on_signal)
    await server.start()
    if reload_config is not None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, on_hangup)
    gc_tuning.settle(COLLECT_OBJECTS)
    saving = None if times is None else asyncio.create_task(_save(load, times))
    started(server)
    await _log_host_checks(config)
    await _run_until(drain_requested, watch_programs(server.driver, lambda: current_config))
    draining = asyncio.create_task(server.drain(current_config.server.drain_s))
    forced = asyncio.create_task(stop_requested.wait())
    await asyncio.wait({draining, forced}, return_when=asyncio.FIRST_COMPLETED)
    forced.cancel()
    await server.stop()
    await legacy_routes.stop()
    await draining
    if saving is not None and times is not None:
        saving.cancel()
        times.save(load.data())
    return 0


async def _run_until(event: asyncio.Event, work: Coroutine[None, None, None]) -> None:
    task = asyncio.create_task(work)
    try:
        await event.wait()
    finally:
        task.cancel()


def check_reloadable(before: ExecConfig, new_config: ExecConfig) -> None:
    """Checks that a running exec server can switch to a new configuration.

    Raises:
        SettingsError: A setting has changed that requires a restart.
    """
    for setting in fields(ServerSection):
        if setting.name not in RELOADABLE and getattr(before.server, setting.name) != getattr(
            new_config.server, setting.name
        ):
            name = {"host": "listen", "port": "listen"}.get(setting.name, setting.name)
            raise SettingsError(f"server.{name} has changed since startup: only a restart can change it.")


def _pipe_hosts(config: ExecConfig) -> tuple[str, ...]:
    hosts = config.server.pipe_hosts
    # The pipes of legacy clients are on loopback.
    return (*hosts, legacy.HOST) if hosts else ()


async def _log_host_checks(config: ExecConfig) -> None:
    """Logs missing system features and, if any service has a memory limit, how such limits are enforced."""
    log_missing_features()
    if all(service.limits.memory_bytes_max is None for service in config.services.values()):
        return
    enforced = await asyncio.to_thread(data_limit_enforced)
    log.info(
        "memory ceilings",
        together=f"looked at each {SAMPLE_INTERVAL_S:g} s",
        each_process="limited by the system too" if enforced else "not limited by this system",
    )


async def _save(load: RunTimes, times: StateFile) -> None:
    saved = load.data()
    while True:
        await asyncio.sleep(SAVE_S)
        current = load.data()
        if current != saved:
            times.save(current)
            saved = current
