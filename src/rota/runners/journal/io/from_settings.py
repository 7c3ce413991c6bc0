"""Finds the store that holds the journals."""

from rota.objects.store import ObjectStore
from rota.settings import Settings
lazy from rota.objects.io.from_settings import store_of


def journal_store_of(settings: Settings) -> ObjectStore | None:
    """Returns a client of the store in which this deployment keeps journals, or `None` if it has none.

    Raises:
        SettingsError: A setting of the store is invalid.
        ObjectError: The store's folder cannot be used.
    """
    if settings.objects is None:
        return None
    return store_of(settings, needs_urls=False)
