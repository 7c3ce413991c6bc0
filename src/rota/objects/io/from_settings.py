"""Builds the object store from the settings."""

from typing import Final
from urllib.parse import urlsplit

from starlette.routing import BaseRoute, Mount

from rota.errors import SettingsError
from rota.objects.io.folder import FolderStore
from rota.objects.io.folder_server import FolderServer
from rota.objects.io.s3 import S3ObjectStore, S3Settings
from rota.objects.store import ObjectStore
from rota.settings import Settings, path_of

FOLDER: Final = "folder:"
S3: Final = "s3://"
MOUNT_PATH: Final = "/objects"
"""The path at which a gateway serves a folder store. `objects_url` ends with it, unless a proxy rewrites the path."""


def store_of(settings: Settings) -> ObjectStore:
    """Returns the configured object store.

    Raises:
        SettingsError: No store is configured, or one of its settings is missing or invalid.
    """
    location = settings.objects
    if location is None:
        raise SettingsError(
            "No object store is set, but sessions need one for their media files. Set ROTA_OBJECTS=s3://bucket "
            "or folder:PATH. See docs/guide/object-stores.md."
        )
    if location.startswith(FOLDER):
        return folder_of(settings)
    if not location.startswith(S3) or not urlsplit(location).netloc:
        raise SettingsError(f"Invalid objects setting {location!r}: use s3://bucket or folder:PATH.")
    return S3ObjectStore(
        S3Settings(
            endpoint=_required(settings.objects_endpoint, "objects_endpoint"),
            public_endpoint=settings.objects_url,
            bucket=urlsplit(location).netloc,
            region=settings.objects_region,
            access_key_id=_required(settings.objects_key_id, "objects_key_id"),
            secret_access_key=_required(settings.objects_secret, "objects_secret"),
        )
    )


def folder_of(settings: Settings) -> FolderStore:
    """Returns the configured folder store.

    Raises:
        SettingsError: The `objects` setting does not name a folder, or `objects_url` is missing.
    """
    location = settings.objects or ""
    if not location.startswith(FOLDER) or location == FOLDER:
        raise SettingsError(f"The objects setting {location!r} does not name a folder: use folder:PATH.")
    url = _required(settings.objects_url, "objects_url")
    return FolderStore(path_of(location.removeprefix(FOLDER)), base_url=url)


def routes_of(settings: Settings) -> list[BaseRoute]:
    """Returns the routes that a gateway adds to serve a folder store below /objects. Other stores need none.

    Raises:
        SettingsError: See `folder_of`.
    """
    if not (settings.objects or "").startswith(FOLDER):
        return []
    return [Mount(MOUNT_PATH, FolderServer(folder_of(settings)).app())]


def _required(value: str | None, name: str) -> str:
    if value is None:
        raise SettingsError(f"The object store needs {name}: set ROTA_{name.upper()}. See docs/guide/object-stores.md.")
    return value
