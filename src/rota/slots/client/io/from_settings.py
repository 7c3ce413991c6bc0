"""Builds the exec client from the settings."""

import ssl

from rota.errors import SettingsError
from rota.io.net.pem import ca_file
from rota.settings import Settings
from rota.slots.client.address import PORT, parse_addresses
lazy from rota.slots.client.io.client import ClientOptions, SlotClient


def client_of(settings: Settings) -> SlotClient:
    """Creates the client. It connects on first use.

    Raises:
        SettingsError: No exec server is configured, or a setting is invalid.
    """
    return SlotClient(options_of(settings))


def options_of(settings: Settings) -> ClientOptions:
    """Returns the client options for the settings.

    Raises:
        SettingsError: No exec server is configured, or a setting is invalid.
    """
    if not settings.exec_addresses:
        raise SettingsError(
            f"No exec server is set. Set ROTA_EXEC_ADDRESSES=host:{PORT} (comma-separated), or put exec_addresses "
            "into rota.toml; `rota execserver` starts one."
        )
    return ClientOptions(
        addresses=parse_addresses(settings.exec_addresses),
        token=settings.exec_token,
        tls=None if settings.exec_ca is None else _tls_context(settings.exec_ca),
        wait_s=settings.exec_wait_s,
        pipe_host=settings.pipe_host,
        pipe_port=settings.pipe_port,
    )


def _tls_context(path: str) -> ssl.SSLContext:
    with ca_file(path, setting="exec_ca") as name:
        return ssl.create_default_context(cafile=name)
