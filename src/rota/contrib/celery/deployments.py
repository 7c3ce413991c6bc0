"""Keeps a program out of a schema that it would share with a deployment from which its old broker has separated it."""

from typing import Any, Final

from rota.contrib.celery.address import names_schema
from rota.contrib.celery.broker import Broker
from rota.contrib.celery.old_broker import OWN_SCHEMA, OldBroker
from rota.errors import DatabaseAway, DatabaseError, SchemaError, SettingsError
from rota.formats.dsn import is_broker_url
from rota.settings import Settings

SEPARATORS: Final = ("global_keyprefix", "queue_name_prefix", "predefined_queues")
"""The transport options that give each deployment its own queues on one broker."""
_ADMITTED: Final[set[tuple[Broker, OldBroker]]] = set()


def check_separation(connection: Any, broker: Broker) -> None:
    """Raises `SettingsError` for a separator in the default schema, where a deployment without one may be."""
    given = [name for name in SEPARATORS if connection.transport_options.get(name)]
    if is_broker_url(connection.hostname or "") and connection.virtual_host not in (None, "", "/"):
        given.append("broker_vhost")
    if given and not names_schema(connection.hostname) and broker.app.settings.schema == Settings().schema:
        raise SettingsError(
            f"Celery's {given[0]} separates no deployments on Rota. {OWN_SCHEMA} "
            f"If this is the only one in its database, remove {given[0]}, or end the URL in ?schema=rota."
        )


def admit(broker: Broker, own: OldBroker) -> None:
    """Records this process's old broker, once. Raises `SettingsError` if the schema is in use with another one."""
    if not own.description or (broker, own) in _ADMITTED or not broker.has_database:
        return
    try:
        others = note(broker, own)
    except DatabaseAway, SchemaError:
        raise
    except DatabaseError:  # A role without the grant on this table may still send.
        others = []
    if others:
        raise SettingsError(
            f"This program's old broker is {own.description}, but its schema is in use with {others[0]}. {OWN_SCHEMA} "
            "If both are one deployment, set broker_url to a rota:// URL, and remove global_keyprefix."
        )
    _ADMITTED.add((broker, own))


def note(broker: Broker, own: OldBroker) -> list[str]:
    """Records that the schema is in use with an old broker, unless it is with others. Returns their descriptions."""
    return [description for (description,) in broker.fetch("note_old_broker.sql", own.spellings[-1], own.spellings)]
