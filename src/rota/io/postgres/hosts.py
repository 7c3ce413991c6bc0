"""Opens a connection as libpq does: each host in turn, with its own timeout, password and TLS attempts.

asyncpg gets one host and explicit arguments, so it reads neither the environment nor the home folder.

Three defaults differ from libpq's, so that a failover needs no special parameters: a primary is preferred to a standby,
the host that was the primary last time is tried first, and a connection to a dead machine breaks within seconds.
"""

import random
import ssl
from collections.abc import Mapping
from typing import Any, Final

import asyncpg

from rota.formats import dsn
from rota.formats.dsn import Host
from rota.io import private_api, timeouts
from rota.io.postgres.parameters import password_for, tls_context
from rota.io.postgres.password_function import fresh_password
from rota.io.postgres.tcp_options import set_tcp_options

HOST_TIMEOUT_S_MIN: Final = 2.0
_TLS_ATTEMPTS: Final = {"disable": (False,), "allow": (False, True), "prefer": (True, False)}
"""Whether each attempt uses TLS, by sslmode; the other modes make one attempt, with TLS."""
_UNREACHABLE: Final = (OSError, asyncpg.CannotConnectNowError)
_PRIMARY_ROLES: Final = ("primary", "read-write")

_last_primary: dict[frozenset[Host], Host] = {}
"""For each set of hosts, the one on which this process last found the primary."""


def host_timeout_s(parameters: Mapping[str, str], *, default_s: float) -> float:
    """Returns the timeout for one host: `connect_timeout` if set, or its share of the default. It is never
    unlimited.
    """
    if (given := int(parameters.get("connect_timeout", 0))) > 0:
        return given
    return min(default_s, max(HOST_TIMEOUT_S_MIN, default_s / _tcp_hosts(parameters)))


def total_timeout_s(parameters: Mapping[str, str], *, default_s: float) -> float:
    """Returns how long it may take to try all hosts, and at least the default."""
    return max(default_s, host_timeout_s(parameters, default_s=default_s) * _tcp_hosts(parameters))


def skipping_timeout_s(parameters: Mapping[str, str], *, default_s: float) -> float:
    """Returns how long it may take to get to the last host, if the others do not respond."""
    return host_timeout_s(parameters, default_s=default_s) * (_tcp_hosts(parameters) - 1)


async def connect_to_any(parameters: Mapping[str, str], *, default_timeout_s: float, **options: Any) -> Any:
    """Returns a connection to the first host that accepts one and matches `target_session_attrs`.

    Args:
        parameters: The result of `parameters.resolve`.
        default_timeout_s: The timeout for all hosts together, unless `connect_timeout` is set.
        **options: More arguments of `asyncpg.connect`.

    Raises:
        DsnError: A parameter is invalid.
        SettingsError: A file that a parameter names cannot be used.
        Exception: No host accepted the connection. This is the last host's error.
    """
    private_api.require(asyncpg.Connection, "_process_log_message", "_transport")
    hosts = dsn.hosts_of(parameters)
    cluster, roles = frozenset(hosts), _roles(parameters, hosts=len(hosts))
    if parameters.get("load_balance_hosts") == "random" and "host" in parameters:
        random.shuffle(hosts)
    elif roles[0] in _PRIMARY_ROLES:
        # After a failover, each new connection would otherwise wait for the dead host first.
        hosts.sort(key=lambda host: host != _last_primary.get(cluster))
    options["server_settings"] = dsn.server_settings(parameters, own=options.get("server_settings", {}))
    timeout_s = host_timeout_s(parameters, default_s=default_timeout_s)

    async def attempt(host: Host, role: str) -> Any:
        password = await fresh_password(host, parameters) or password_for(host, parameters)
        try:
            async with timeouts.timeout(timeout_s):
                return await _connect(
                    host, parameters, password=password, timeout=None, target_session_attrs=role, **options
                )
        except (FileNotFoundError, PermissionError) as error:
            if host.is_socket:
                error.filename = f"{host.address}/.s.PGSQL.{host.port}"
            raise

    errors: list[Exception] = []
    for role in roles:
        for host in tuple(hosts):
            try:
                conn = await attempt(host, role)
            except asyncpg.exceptions.TargetServerAttributeNotMatched as error:
                errors.append(error)
            except _UNREACHABLE as error:
                errors.append(error)
                hosts.remove(host)
            else:
                if role in _PRIMARY_ROLES:
                    _last_primary[cluster] = host
                return conn
    raise errors[-1]


def _roles(parameters: Mapping[str, str], *, hosts: int) -> tuple[str, ...]:
    """Returns the values of `target_session_attrs` to try, in order."""
    match parameters.get("target_session_attrs"):
        case None:
            return ("primary", "any") if hosts > 1 else ("any",)
        case "prefer-standby":
            return ("standby", "any")
        case wanted:
            return (wanted,)


def declined_tls(error: BaseException) -> bool:
    """Whether the server answered that it has no TLS; asyncpg has no class for this error."""
    return isinstance(error, ConnectionError) and "rejected SSL upgrade" in str(error)


async def _connect(host: Host, parameters: Mapping[str, str], **options: Any) -> Any:
    async def attempt(with_tls: bool) -> Any:
        conn = await asyncpg.connect(
            host=host.address,
            port=host.port,
            user=parameters["user"],
            database=parameters["dbname"],
            ssl=tls_context(host, parameters) if with_tls else False,
            direct_tls=with_tls and parameters.get("sslnegotiation") == "direct",
            krbsrvname=parameters.get("krbsrvname"),
            gsslib=parameters.get("gsslib"),
            **options,
        )
        if not host.is_socket:
            set_tcp_options(conn, parameters)
        return conn

    if host.is_socket and options["password"] and (proof := dsn.server_proof(parameters)):
        raise dsn.DsnError(f"{proof} cannot protect a password on a Unix socket; remove it, or use TCP")
    first, *second = (False,) if host.is_socket else _TLS_ATTEMPTS.get(parameters["sslmode"], (True,))
    try:
        return await attempt(first)
    except (ssl.SSLError, ConnectionError, asyncpg.InvalidAuthorizationSpecificationError) as error:
        if not second or isinstance(error, ConnectionRefusedError):
            raise
        first_error = error
    try:
        return await attempt(*second)
    except (ConnectionError, asyncpg.InvalidAuthorizationSpecificationError) as error:
        # A wrong password explains more than the refusal of the other transport does.
        if declined_tls(error) or isinstance(first_error, asyncpg.InvalidPasswordError):
            raise first_error from None
        raise


def _tcp_hosts(parameters: Mapping[str, str]) -> int:
    return max(1, sum(not host.is_socket for host in dsn.hosts_of(parameters)))
