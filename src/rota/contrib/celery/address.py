"""Reads a Celery connection's URL and transport options: which database they name, and how to use it."""

import functools
from dataclasses import replace
from typing import Any, Final, Literal, NamedTuple

import msgspec

from rota.errors import SettingsError
from rota.formats import dsn as dsns
from rota.io.postgres.database import Target, show_dsn
from rota.io.postgres.parameters import resolve
from rota.settings import Settings
from rota.settings.loading import broker_address

ORDERS: Final = {
    **dict.fromkeys(("redis", "rediss", "sentinel", "valkey", "valkeys"), "lowest_first"),
    **dict.fromkeys(("amqp", "amqps", "pyamqp", "librabbitmq", "rota"), "highest_first"),
}
"""The order of priorities, by a URL's scheme."""


class Options(msgspec.Struct, frozen=True):
    """Rota's entries of `broker_transport_options`. docs/reference/celery.md describes them."""

    app: str | None = None
    transactional: bool | None = None
    priority_order: Literal["lowest_first", "highest_first"] | None = None
    report_as: Literal["redis"] | None = None


class Address(NamedTuple):
    """What a URL names. None leaves a part to the settings of Rota or Django."""

    dsn: str | None = None
    schema: str | None = None

    def matches(self, other: Address) -> bool:
        """Returns whether both have the same connection parameters and schema."""
        return self.schema == other.schema and dsns.parse(self.dsn or "rota://") == dsns.parse(other.dsn or "rota://")

    def applied_to(self, settings: Settings) -> Settings:
        """Returns the settings with this database and schema, and without the addresses of other databases."""
        settings = replace(settings, schema=self.schema or settings.schema)
        if self.dsn is None:
            return settings
        # Behind a pooler, only the name of the database shows whether the listener's address belongs to it.
        listens = settings.listen_dsn and resolve(settings.listen_dsn)["dbname"] == resolve(self.dsn)["dbname"]
        listen_dsn = settings.listen_dsn if listens else None
        return replace(settings, dsn=self.dsn, listen_dsn=listen_dsn, database=None, databases={}, listen_dsns={})


def read(url: str, transport_options: dict[str, Any]) -> tuple[Address, Options]:
    """Returns what a connection names. With `broker_transport`, the URL may be that of the old broker."""
    address, scheme, parameters = _parsed(url)
    try:
        return address, msgspec.convert(
            {"priority_order": ORDERS.get(scheme), **transport_options, **parameters}, Options
        )
    except msgspec.ValidationError as error:
        raise SettingsError(
            f"Invalid broker_transport_options or rota:// URL: {error}. Rota takes app (module:attribute), "
            "transactional (True or False), priority_order (lowest_first or highest_first) and report_as (redis)."
        ) from None


@functools.lru_cache(maxsize=64)
def _parsed(url: str) -> tuple[Address, str, dict[str, str]]:
    scheme = url.partition("://")[0].lower()
    if dsns.is_broker_url(url):
        return Address(*broker_address(url)), scheme, dsns.broker_options(url)
    return Address(url if scheme in ("postgres", "postgresql") else None), scheme, {}


def names_schema(url: str | None) -> bool:
    """Returns whether a broker's URL has the parameter `schema`."""
    return "schema" in _parsed(url or "")[2]


def shown(url: str | None, *, with_password: bool) -> str:
    """Returns a broker's or a backend's URL for banners and logs."""
    if not (url and dsns.is_broker_url(url)):
        return "rota://"
    if with_password:
        return url
    address, _, parameters = _parsed(url)
    server = show_dsn(address.dsn).partition("://")[2] if address.dsn else ""
    return f"rota://{server}" + (f"?schema={address.schema}" if "schema" in parameters else "")


def requires_tls(target: Target) -> bool:
    """Returns whether no connection to a database crosses a network without TLS."""
    parameters = resolve(target.dsn)
    is_local = all(host.is_socket for host in dsns.hosts_of(parameters))
    return is_local or parameters["sslmode"] in ("require", "verify-ca", "verify-full")


def place_of(target: Target) -> object:
    """Returns a value that is equal for two ways of writing one server, database and schema."""
    parameters = resolve(target.dsn)
    return dsns.hosts_of(parameters), parameters["dbname"], target.schema
