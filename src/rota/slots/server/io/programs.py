"""Finds the services whose program is missing, so that clients send their calls to other exec servers.

Such a service stays configured. If no other server can run a call, this one refuses it and names the program.
"""

import asyncio
import os
import shutil
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from rota.io.logs.log import get_logger
from rota.slots.server.config import ExecConfig
from rota.slots.server.io.driver import BrokerDriver
from rota.slots.server.policy import Rules

CHECK_S: Final = 2.0
"""The interval between checks. A call that arrives before the next one is refused, and goes to another server."""

log = get_logger("rota.execserver")


def missing_programs(config: ExecConfig) -> dict[str, str]:
    """Returns the services whose program is not installed or not executable, with the program."""
    programs = {name: service.program for name, service in config.services.items()}
    missing = {program for program in set(programs.values()) if not _can_start(program)}
    return {name: program for name, program in programs.items() if program in missing}


async def watch_programs(driver: BrokerDriver, current_config: Callable[[], ExecConfig]) -> None:
    """Announces and logs each change of the missing programs, until it is cancelled."""
    logged: Mapping[str, str] = {}
    while True:
        _log_changes(logged, driver.broker.rules)
        logged = driver.broker.rules.missing
        await asyncio.sleep(CHECK_S)
        config = current_config()
        missing = await asyncio.to_thread(missing_programs, config)
        if config is current_config() and missing != driver.broker.rules.missing:
            driver.reload(replace(driver.broker.rules, missing=missing))


def _log_changes(logged: Mapping[str, str], rules: Rules) -> None:
    for service in rules.services:
        program = rules.missing.get(service)
        if program == logged.get(service):
            continue
        if program is None:
            log.info("a program has been installed", service=service)
        else:
            log.warning("a program is not on this machine", service=service, program=program)


def _can_start(program: str) -> bool:
    if "/" in program and not os.path.isabs(program):
        return False  # It would be resolved in the command's working directory, which is empty.
    return shutil.which(program) is not None
