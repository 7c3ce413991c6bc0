"""Describes the broker that an app's settings still name, to tell apart deployments that would share a schema. Pure."""

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from rota.formats.dsn import is_for_postgres

OWN_SCHEMA: Final = (
    "Deployments that share a schema run each other's tasks. Give each a rota:// URL that ends in ?schema=NAME as its "
    "broker_url, and create the schema with: rota migrate up --dsn URL."
)
_DEFAULT_PORTS: Final = {
    **dict.fromkeys(("redis", "rediss", "valkey", "valkeys"), 6379),
    **dict.fromkeys(("amqp", "pyamqp", "librabbitmq"), 5672),
    "amqps": 5671,
    "sentinel": 26379,
}
_DEFAULT_DATABASES: Final = ("0", "%2f", "%2F")
_QUERY: Final = re.compile(r"\?\w+=.*")
_PORT: Final = re.compile(r":[0-9]+$")


class OldBroker(NamedTuple):
    """What has kept an app's tasks from those of others, and has no effect on Rota. It holds no user or password.

    Attributes:
        server: As the URL writes it. For a broker other than Redis and RabbitMQ, it includes the scheme and the path.
        database: The database number or the virtual host, unless that is the default.
    """

    global_keyprefix: str = ""
    server: str = ""
    database: str = ""
    default_port: int | None = None

    @classmethod
    def of(cls, url: str | None, transport_options: Mapping[str, Any]) -> OldBroker:
        """Reads the URL and the transport options of a connection."""
        prefix = str(transport_options.get("global_keyprefix") or "")
        if not url or "://" not in url or is_for_postgres(url):
            return cls(prefix)
        scheme, _, rest = url.partition("://")
        location = _QUERY.sub("", rest).rpartition("@")[2].rstrip("/")
        if (default_port := _DEFAULT_PORTS.get(scheme.lower())) is None:
            return cls(prefix, f"{scheme}://{location}")
        server, _, path = location.partition("/")
        database = path.lstrip("/")
        return cls(prefix, server, "" if database in _DEFAULT_DATABASES else database, default_port)

    @property
    def description(self) -> str:
        """The text that workers of all releases store. It is empty without an old broker."""
        parts = {"global_keyprefix": self.global_keyprefix, "server": self.server, "database": self.database}
        return " ".join(f"{name}={value}" for name, value in parts.items() if value)

    @property
    def spellings(self) -> list[str]:
        """The descriptions of this broker. The last one has its port, even if that is the default."""
        server = self.server.removesuffix(f":{self.default_port}")
        if self.default_port is None or _PORT.search(server):
            return [self.description]
        return [self._replace(server=one).description for one in (server, f"{server}:{self.default_port}")]
