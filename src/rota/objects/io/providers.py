"""The credential providers that the setting `objects_credentials` can name, and a cache that refreshes from one.

No provider is used unless that setting names it.
"""

import asyncio
import contextlib
import functools
import importlib
import inspect
import json
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from rota.errors import ObjectError, SettingsError
from rota.formats.redaction import redact
from rota.io import private_api, timeouts
from rota.io.install_hint import install_command
from rota.io.logs.log import get_logger
from rota.io.native import programs
from rota.objects.credentials import Credentials, needs_refresh, parse_credentials
from rota.settings import path_of
from rota.settings.loading import aws_variables

PROVIDER_S: Final = 60.0
"""How long a provider may take."""

Provider = Callable[[], Awaitable[object]]
"""Returns credentials in a form that `parse_credentials` reads."""

log = get_logger("rota.objects")


class CredentialCache:
    """Holds the current credentials. An instance must be used from a single event loop.

    Args:
        source: Fixed credentials, or the provider to refresh them from.
        clock: Returns the Unix time in seconds.
    """

    def __init__(self, source: Credentials | Provider, *, clock: Callable[[], float] = time.time) -> None:
        self._provider = None if isinstance(source, Credentials) else source
        self._current = source if isinstance(source, Credentials) else None
        self._clock = clock
        self._asked_at = 0.0
        self._lock = asyncio.Lock()

    async def get(self, needed_s: float = 0) -> Credentials:
        """Returns valid credentials, which last for another `needed_s` seconds if the provider has such.

        Raises:
            ObjectError: The provider failed, and there are no earlier credentials that are still valid.
        """
        async with self._lock:
            if self._current is None or needs_refresh(
                self._current, asked_at=self._asked_at, now=self._clock(), needed_s=needed_s
            ):
                await self._refresh()
            assert self._current is not None
            return self._current

    async def replace(self, rejected: Credentials) -> bool:
        """Asks the provider again after the store has rejected credentials. Returns whether there are others."""
        async with self._lock:
            if self._current == rejected:
                await self._refresh()
            return self._current != rejected

    async def _refresh(self) -> None:
        if self._provider is None:
            return
        try:
            async with timeouts.timeout(PROVIDER_S):
                fresh = parse_credentials(await self._provider())
            if self._has_expired(fresh):
                raise ValueError("its credentials have expired")
            self._current = fresh
        except Exception as error:
            reason = redact(str(error) if type(error) is ValueError else f"{type(error).__name__}: {error}")
            reason = reason.partition("\n")[0][:300].rstrip(".: ")
            if self._current is None or self._has_expired(self._current):
                raise ObjectError(f"The provider in objects_credentials failed: {reason}.") from None
            log.warning("credentials of the object store were not refreshed", error=reason)
        self._asked_at = self._clock()

    def _has_expired(self, credentials: Credentials) -> bool:
        return credentials.expires_at is not None and credentials.expires_at <= self._clock()


def provider_of(setting: str) -> Provider:
    """Returns the provider that a value of `objects_credentials` names, without calling it.

    Raises:
        SettingsError: The value is invalid, or names something that cannot be imported.
    """
    kind, _, rest = (part.strip() for part in setting.partition(":"))
    match kind.lower(), bool(rest):
        case "aws", False:
            return _aws_provider()
        case "environment", False:
            return _from_environment
        case "file", True:
            return functools.partial(_from_file, path_of(rest))
        case "command", True:
            with contextlib.suppress(ValueError):  # an unclosed quote
                return functools.partial(_from_command, programs.split(rest))
        case "python", True:
            return functools.partial(_from_function, _import_function(rest))
    raise SettingsError(
        "Invalid objects_credentials: use aws, environment, file:PATH, command:COMMAND or python:MODULE:FUNCTION."
    )


def _aws_provider() -> Provider:
    try:
        sessions = importlib.import_module("botocore.session")
    except ImportError:
        raise SettingsError(f"objects_credentials = aws needs botocore. Run: {install_command('botocore')}") from None
    private_api.require(importlib.import_module("botocore.credentials").RefreshableCredentials, "_expiry_time")
    session = sessions.Session()

    def fetch() -> object:
        found = session.get_credentials()
        if found is None:
            raise ValueError("botocore found no credentials")
        frozen = found.get_frozen_credentials()
        return {
            "AccessKeyId": frozen.access_key,
            "SecretAccessKey": frozen.secret_key,
            "SessionToken": frozen.token,
            "Expiration": getattr(found, "_expiry_time", None),  # botocore has no public name for it
        }

    return functools.partial(_from_function, fetch)


async def _from_environment() -> object:
    variables = aws_variables()
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        if not variables.get(name):
            raise ValueError(f"{name} is not set")
    return {
        "AccessKeyId": variables["AWS_ACCESS_KEY_ID"],
        "SecretAccessKey": variables["AWS_SECRET_ACCESS_KEY"],
        "SessionToken": variables.get("AWS_SESSION_TOKEN"),
        "Expiration": variables.get("AWS_CREDENTIAL_EXPIRATION"),
    }


async def _from_file(path: Path) -> object:
    return _decode(await asyncio.to_thread(path.read_bytes), f"the file {str(path)!r}")


async def _from_command(argv: list[str]) -> object:
    # The command's stderr is this process's own. It is not quoted in errors, which are stored with jobs.
    process = await asyncio.create_subprocess_exec(
        *argv, stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE, start_new_session=True
    )
    try:
        output, _ = await process.communicate()
    except BaseException:
        with contextlib.suppress(ProcessLookupError):
            programs.kill(process.pid)
        await process.wait()
        raise
    if process.returncode != 0:
        raise ValueError(f"{argv[0]} exited with status {process.returncode}")
    return _decode(output, f"the output of {argv[0]}")


async def _from_function(function: Callable[[], object]) -> object:
    answer = await asyncio.to_thread(function)
    return await answer if inspect.isawaitable(answer) else answer


def _decode(data: bytes, origin: str) -> object:
    try:
        return json.loads(data)
    except ValueError as error:
        place = f" (line {error.lineno}, column {error.colno})" if isinstance(error, json.JSONDecodeError) else ""
        raise ValueError(f"{origin} is not JSON{place}") from None


def _import_function(name: str) -> Callable[[], object]:
    module, _, attribute = name.partition(":")
    if not module or not attribute:
        raise SettingsError("Invalid objects_credentials: name the function as python:MODULE:FUNCTION.")
    if (folder := str(Path.cwd())) not in sys.path:
        sys.path.append(folder)
    try:
        found: Any = functools.reduce(getattr, attribute.split("."), importlib.import_module(module))
    except Exception as error:
        raise SettingsError(f"Cannot import {name}, which objects_credentials names: {redact(str(error))}.") from None
    if not callable(found):
        raise SettingsError(f"{name}, which objects_credentials names, is not a function.")
    function: Callable[[], object] = found
    return function
