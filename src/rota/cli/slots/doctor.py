"""The check of `rota doctor` that queries the exec servers."""

from typing import Final

from rota.errors import SettingsError
from rota.queue.monitor.health import Check, Level
from rota.settings import Settings
lazy from rota.slots.client.io.from_settings import options_of
lazy from rota.slots.client.io.status import missing_programs_of, query_servers

TIMEOUT_S: Final = 5.0
"""How long one exec server may take to answer."""


async def check_exec_servers(settings: Settings) -> list[Check]:
    """Returns a warning for each program that a reachable exec server lacks."""
    if not settings.exec_addresses:
        return []
    try:
        options = options_of(settings)
    except SettingsError as error:
        return [Check("machines", Level.NOTE, "the exec servers were not checked", str(error))]
    servers = await query_servers(options.addresses, token=options.token, tls=options.tls, timeout_s=TIMEOUT_S)
    advice = "Install the program there, or remove the service from that server's exec.toml."
    return [Check("machines", Level.WARNING, words, advice) for words in missing_programs_of(servers)]
