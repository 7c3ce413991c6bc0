"""Calls the function that a DSN names in `password_function`, for passwords that expire.

The DSN carries a name and no object, so it also works in child processes, the watchdog and commands.
"""

import asyncio
import concurrent.futures
import inspect
import sys
import threading
import traceback
from collections.abc import Callable, Mapping
from typing import Any, Final

from rota.errors import DatabaseAway, SettingsError
from rota.formats.dsn import PASSWORD_FUNCTION, Host
from rota.io import timeouts
from rota.reflection.introspection import signature_of
lazy from rota.io.importing import add_working_folder, import_module

TIMEOUT_S: Final = 8.0
"""Less than the timeout for connecting, so that the error names the function."""


async def fresh_password(host: Host, parameters: Mapping[str, str]) -> str:
    """Returns the password for one new connection, or an empty string if the DSN names no function.

    Raises:
        SettingsError: The function does not exist, or returns no string.
        DatabaseAway: It raised an exception or took too long.
    """
    if not (name := parameters.get(PASSWORD_FUNCTION)):
        return ""
    offered = {"host": host.name, "port": host.port, "user": parameters["user"], "dbname": parameters["dbname"]}
    try:
        async with timeouts.timeout(TIMEOUT_S):
            password = await _call(name, await _in_thread(lambda: _find(name)), offered)
    except TimeoutError:
        raise DatabaseAway(f"The password_function {name} did not return within {TIMEOUT_S:g} s.") from None
    if not isinstance(password, str):
        raise SettingsError(f"The password_function {name} must return a str, not {type(password).__name__}.")
    return password


def _find(name: str) -> Callable[..., Any]:
    module, _, attribute = name.partition(":")
    if not module or not attribute:
        raise SettingsError("Invalid password_function in the database address: use module:function.")
    # A module that connects during its own import holds its import lock, so it is not imported again.
    if not hasattr(found := sys.modules.get(module), attribute):
        add_working_folder()
        try:
            found = import_module(module)
        except SettingsError as error:
            raise SettingsError(f"The password_function {name} cannot be used. {error}") from None
    function: Callable[..., Any] | None = getattr(found, attribute, None)
    if not callable(function):
        raise SettingsError(f"The password_function {name} cannot be used. {module} has no function {attribute}.")
    return function


async def _call(name: str, function: Callable[..., Any], offered: Mapping[str, Any]) -> object:
    try:
        declared = signature_of(function).parameters
        takes_all = any(parameter.kind is parameter.VAR_KEYWORD for parameter in declared.values())
        arguments = {key: value for key, value in offered.items() if takes_all or key in declared}
        result = await _in_thread(lambda: function(**arguments))
        return await result if inspect.isawaitable(result) else result
    except Exception as error:
        # The exception's text may contain a secret, so it is neither quoted nor chained.
        frame = traceback.extract_tb(error.__traceback__)[-1]
        failure = f"{type(error).__name__} ({frame.filename}, line {frame.lineno})"
    raise DatabaseAway(f"The password_function {name} raised {failure}. Call it yourself to see the message.")


def _in_thread(function: Callable[[], Any]) -> asyncio.Future[Any]:
    """Unlike `asyncio.to_thread`, it does not queue behind handlers, and a call that hangs does not block the exit."""
    future: concurrent.futures.Future[Any] = concurrent.futures.Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(function())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, name="rota password", daemon=True).start()
    return asyncio.wrap_future(future)
