"""Builds the object store from the settings."""

import re
from typing import Final
from urllib.parse import urlsplit

lazy from starlette.routing import BaseRoute, Mount

from rota.errors import ObjectError, SettingsError
from rota.objects.credentials import Credentials
from rota.objects.io.folder import FolderStore
from rota.objects.io.providers import Provider, provider_of
from rota.objects.keys import check_key
from rota.objects.s3_headers import ENCRYPTION, KMS_KEY_ID
from rota.objects.store import ObjectStore
from rota.settings import Settings, path_of
from rota.settings.loading import aws_variables
lazy from rota.objects.io.folder_server import FolderServer
lazy from rota.objects.io.s3 import S3ObjectStore
lazy from rota.objects.io.s3_client import S3Settings

FOLDER: Final = "folder:"
S3: Final = "s3://"
MOUNT_PATH: Final = "/objects"
"""The path at which a gateway serves a folder store. `objects_url` ends with it, unless a proxy rewrites the path."""


def store_of(settings: Settings, *, needs_urls: bool = True, outlasts_outage: bool = False) -> ObjectStore:
    """Returns the configured object store. Without `needs_urls`, a folder store does not require `objects_url`.

    Raises:
        SettingsError: No store is configured, or one of its settings is missing or invalid.
    """
    location = settings.objects
    if location is None:
        raise SettingsError(
            "No object store is set. Set ROTA_OBJECTS=s3://bucket or folder:PATH. See docs/guide/object-stores.md."
        )
    if location.startswith(FOLDER):
        return folder_of(settings, needs_urls=needs_urls)
    if not location.startswith(S3) or not (bucket := location.removeprefix(S3).partition("/")[0]):
        raise SettingsError(f"Invalid objects setting {location!r}: use s3://bucket or folder:PATH.")
    virtual_host = settings.objects_addressing == "virtual"
    endpoint = _required(settings.objects_endpoint, "objects_endpoint")
    _check_endpoint(endpoint, "objects_endpoint", virtual_host=virtual_host)
    _check_endpoint(settings.objects_url or endpoint, "objects_url", virtual_host=virtual_host)
    return S3ObjectStore(
        S3Settings(
            endpoint=endpoint,
            public_endpoint=settings.objects_url,
            bucket=bucket,
            prefix=_prefix_of(settings),
            region=settings.objects_region,
            virtual_host=virtual_host,
            credentials=_credentials_of(settings),
            encryption=_encryption_of(settings),
            stall_s=settings.objects_stall_s,
            visible_s=settings.objects_visible_s,
            outlasts_outage=outlasts_outage,
        )
    )


def folder_of(settings: Settings, *, needs_urls: bool = True) -> FolderStore:
    """Returns the configured folder store.

    Raises:
        SettingsError: The `objects` setting does not name a folder, or `objects_url` is needed and missing.
    """
    location = settings.objects or ""
    if not location.startswith(FOLDER) or location == FOLDER:
        raise SettingsError(f"The objects setting {location!r} does not name a folder: use folder:PATH.")
    if settings.objects_prefix is not None:
        raise SettingsError("objects_prefix applies only to S3. Remove it, and name the whole path in folder:PATH.")
    if _encryption_of(settings):
        raise SettingsError("objects_encryption applies only to S3. Remove it, and encrypt the folder's disk instead.")
    url = _required(settings.objects_url, "objects_url") if needs_urls else settings.objects_url
    return FolderStore(path_of(location.removeprefix(FOLDER)), base_url=url)


def routes_of(settings: Settings) -> list[BaseRoute]:
    """Returns the routes that a gateway adds to serve a folder store below /objects. Other stores need none.

    Raises:
        SettingsError: See `folder_of`.
    """
    if not (settings.objects or "").startswith(FOLDER):
        return []
    return [Mount(MOUNT_PATH, FolderServer(folder_of(settings), stall_s=settings.objects_stall_s).app())]


def _prefix_of(settings: Settings) -> str:
    """Returns the folder of the bucket that holds the objects, with its trailing slash, or "" for the root."""
    if settings.objects_prefix is None:
        return ""
    prefix = settings.objects_prefix.strip("/")
    try:
        check_key(prefix)
    except ObjectError:
        raise SettingsError(
            f"Invalid objects_prefix {settings.objects_prefix!r}: use a folder such as shop/live."
        ) from None
    return f"{prefix}/"


def _encryption_of(settings: Settings) -> dict[str, str]:
    """Returns the headers that request server-side encryption."""
    method, key_id = settings.objects_encryption, settings.objects_kms_key_id
    if method not in (None, "AES256", "aws:kms", "aws:kms:dsse"):
        raise SettingsError(f"Invalid objects_encryption {method!r}: use AES256, aws:kms or aws:kms:dsse.")
    if key_id is not None and method in (None, "AES256"):
        raise SettingsError("objects_kms_key_id is set, so set objects_encryption to aws:kms or aws:kms:dsse.")
    if key_id is not None and not re.fullmatch(r"[!-~]+", key_id):
        raise SettingsError(f"Invalid objects_kms_key_id {key_id!r}: use the key's ID or ARN, without spaces.")
    return {name: value for name, value in ((ENCRYPTION, method), (KMS_KEY_ID, key_id)) if value}


def _credentials_of(settings: Settings) -> Credentials | Provider:
    if settings.objects_credentials is None:
        key_id = _required(settings.objects_key_id, "objects_key_id")
        secret, token = _required(settings.objects_secret, "objects_secret"), settings.objects_session_token
        # A temporary key that was copied from the AWS variables is useless without its token.
        if token is None and (variables := aws_variables()).get("AWS_ACCESS_KEY_ID") == key_id:
            token = variables.get("AWS_SESSION_TOKEN") or None
        return Credentials(key_id, secret, token)
    if settings.objects_key_id or settings.objects_secret or settings.objects_session_token:
        raise SettingsError(
            "objects_credentials names a provider, so objects_key_id, objects_secret and objects_session_token must "
            "not be set. Remove the provider or the key."
        )
    return provider_of(settings.objects_credentials)


def _check_endpoint(url: str, name: str, *, virtual_host: bool) -> None:
    try:
        parts = urlsplit(url)
        valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        valid = False
    if not valid:
        raise SettingsError(f"Invalid {name}: use a URL such as https://s3.example.com.")
    if virtual_host and re.fullmatch(r"[\d.]+|.*:.*", parts.hostname or ""):
        raise SettingsError(f"With objects_addressing = virtual, {name} needs a host name instead of an IP address.")


def _required(value: str | None, name: str) -> str:
    if value is None:
        raise SettingsError(f"The object store needs {name}: set ROTA_{name.upper()}. See docs/guide/object-stores.md.")
    return value
