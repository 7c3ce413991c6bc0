"""Parses PostgreSQL connection strings, service files and password files by libpq's rules. Pure.

No error of this module quotes its input: in a badly written connection string, any part may belong to the password.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final
from urllib.parse import unquote
lazy import difflib

PASSWORD_FUNCTION: Final = "password_function"  # noqa: S105 - a parameter's name
"""Rota's own parameter: the `module:function` that returns the password for each new connection."""

VARIABLES: Final[Mapping[str, str | None]] = {
    "application_name": "PGAPPNAME",
    "channel_binding": "PGCHANNELBINDING",
    "client_encoding": "PGCLIENTENCODING",
    "connect_timeout": "PGCONNECT_TIMEOUT",
    "dbname": "PGDATABASE",
    "fallback_application_name": None,
    "gssdelegation": "PGGSSDELEGATION",
    "gssencmode": "PGGSSENCMODE",
    "gsslib": "PGGSSLIB",
    "host": "PGHOST",
    "hostaddr": "PGHOSTADDR",
    "keepalives": None,
    "keepalives_count": None,
    "keepalives_idle": None,
    "keepalives_interval": None,
    "krbsrvname": "PGKRBSRVNAME",
    "load_balance_hosts": "PGLOADBALANCEHOSTS",
    "max_protocol_version": "PGMAXPROTOCOLVERSION",
    "min_protocol_version": "PGMINPROTOCOLVERSION",
    "oauth_client_id": None,
    "oauth_client_secret": None,
    "oauth_issuer": None,
    "oauth_scope": None,
    "options": "PGOPTIONS",
    "passfile": "PGPASSFILE",
    "password": "PGPASSWORD",
    PASSWORD_FUNCTION: None,
    "port": "PGPORT",
    "replication": None,
    "require_auth": "PGREQUIREAUTH",
    "requirepeer": "PGREQUIREPEER",
    "scram_client_key": None,
    "scram_server_key": None,
    "service": "PGSERVICE",
    "ssl_max_protocol_version": "PGSSLMAXPROTOCOLVERSION",
    "ssl_min_protocol_version": "PGSSLMINPROTOCOLVERSION",
    "sslcert": "PGSSLCERT",
    "sslcertmode": "PGSSLCERTMODE",
    "sslcompression": "PGSSLCOMPRESSION",
    "sslcrl": "PGSSLCRL",
    "sslcrldir": "PGSSLCRLDIR",
    "sslkey": "PGSSLKEY",
    "sslkeylogfile": None,
    "sslmode": "PGSSLMODE",
    "sslnegotiation": "PGSSLNEGOTIATION",
    "sslpassword": None,
    "sslrootcert": "PGSSLROOTCERT",
    "sslsni": "PGSSLSNI",
    "target_session_attrs": "PGTARGETSESSIONATTRS",
    "tcp_user_timeout": None,
    "user": "PGUSER",
}
"""Every client parameter of libpq 18 and of Rota, with the environment variable that supplies its default."""

ONLY_VARIABLES: Final = "postgresql://"
"""The connection string that leaves every parameter to the PG* variables."""
DEFAULT_PORT: Final = 5432
DEFAULT_HOSTS: Final = ("/run/postgresql", "/var/run/postgresql", "/tmp", "/private/tmp", "localhost")  # noqa: S108
"""Tried in order when no host is given: libpq's socket folder differs between builds."""
SECRETS: Final = ("password", "sslpassword", "oauth_client_secret", "scram_client_key", "scram_server_key")

_ALIASES: Final = ("database", "requiressl", "ssl")
_TLS_VERSIONS: Final = ("TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3")
_CHOICES: Final = {
    "channel_binding": ("disable", "prefer", "require"),
    "gssencmode": ("disable", "prefer", "require"),
    "load_balance_hosts": ("disable", "random"),
    "ssl_max_protocol_version": _TLS_VERSIONS,
    "ssl_min_protocol_version": _TLS_VERSIONS,
    "sslcertmode": ("disable", "allow", "require"),
    "sslmode": ("disable", "allow", "prefer", "require", "verify-ca", "verify-full"),
    "sslnegotiation": ("postgres", "direct"),
    "target_session_attrs": ("any", "read-write", "read-only", "primary", "standby", "prefer-standby"),
}
_INTEGERS: Final = (
    "connect_timeout",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "tcp_user_timeout",
)
_SERVER_PROOFS: Final[Mapping[str, tuple[str, ...]]] = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "require_auth": (),
}
"""Parameters that keep the password from a false server, each with the values that demand nothing.

asyncpg lacks them, and sends the password in clear to a server that asks. A verified certificate protects it instead.
"""
_UNSUPPORTED: Final[Mapping[str, tuple[tuple[str, ...], str]]] = {
    "gssdelegation": (("0",), "set it to 0"),
    "min_protocol_version": (("3.0",), "set it to 3.0"),
    "oauth_client_id": ((), "use a password or a client certificate"),
    "oauth_client_secret": ((), "use a password or a client certificate"),
    "oauth_issuer": ((), "use a password or a client certificate"),
    "oauth_scope": ((), "use a password or a client certificate"),
    "scram_client_key": ((), "use a password"),
    "scram_server_key": ((), "use a password"),
    "sslcertmode": (("disable", "allow"), "set it to allow"),
}
"""Parameters that asyncpg lacks, and that nothing replaces: the values that demand nothing, and the fix for others."""
_SQLALCHEMY_OPTIONS: Final = ("async_fallback", "prepared_statement_cache_size", "statement_cache_size")

_SCHEME: Final = re.compile(r"([a-z][a-z0-9]*)(\+\w+)?://", re.IGNORECASE)
_POSTGRES_SCHEMES: Final = ("postgresql", "postgres", "postgis", "pgsql", "psql", "rota")
_BROKER_OPTIONS: Final = ("schema", "priority_order", "report_as")
"""The parameters of a `rota://` URL that are not for PostgreSQL."""
_QUERY_START: Final = re.compile(rf"\?(?:{'|'.join([*VARIABLES, *_ALIASES, *_BROKER_OPTIONS])})=")
_HOST_AND_PORT: Final = re.compile(r"(?:\[([^\]]+)\]|([^\[\]:]*))(?::([^:]*))?")
_KEYWORD_PAIR: Final = re.compile(
    r"([^=\s]+)\s*=\s*(?:'((?:\\.|[^'\\])*+)'|(?!')((?:\\.|[^\s\\])*+)\\?)\s*", re.DOTALL | re.ASCII
)
_ENCODING_ADVICE: Final = "percent-encode characters such as / ? & @ in a password"


class DsnError(ValueError):
    """A connection string cannot be used. The message is a clause that says why and what to write."""


@dataclass(frozen=True, slots=True)
class Host:
    """One server to try.

    Attributes:
        address: The host name, IP address or socket folder to connect to.
        port: Its port.
        name: The name used for the certificate and the password file. It differs from `address` if `hostaddr` is set.
    """

    address: str
    port: int
    name: str

    @property
    def is_socket(self) -> bool:
        """Whether it is reached through a Unix socket, which never uses TLS."""
        return self.address.startswith("/")


def is_for_postgres(dsn: str) -> bool:
    """Whether the text is a PostgreSQL URL or has the key=value form, valid or not."""
    text = _trimmed(dsn)
    if scheme := _SCHEME.match(text):
        return scheme[1].lower() in _POSTGRES_SCHEMES
    return re.match(r"\w+\s*=", text) is not None


def parse(dsn: str) -> dict[str, str]:
    """Returns the parameters of a URL or of a key=value string, without the empty ones.

    A query parameter that libpq does not know is kept: asyncpg sends it to the server as a setting.

    Raises:
        DsnError: The connection string is malformed.
    """
    text = _trimmed(dsn)
    if not is_for_postgres(text):
        raise DsnError("use postgresql://user:password@host/database, or host=… dbname=… user=…")
    scheme = _SCHEME.match(text)
    pairs = _url_pairs(text[scheme.end() :], sqlalchemy=bool(scheme[2])) if scheme else _keyword_pairs(text)
    if any("\0" in key + value for key, value in pairs):
        raise DsnError("it contains a NUL character")
    skipped = _BROKER_OPTIONS if is_broker_url(text) else ()
    return dict(_canonical(key, value) for key, value in pairs if value and key not in skipped)


def is_broker_url(dsn: str) -> bool:
    """Whether the text is a `rota://` URL, which is a PostgreSQL URL with a few more parameters."""
    return _trimmed(dsn).lower().startswith("rota://")


def broker_options(url: str) -> dict[str, str]:
    """Returns the parameters of a `rota://` URL that `parse` leaves out. Raises `DsnError` if it is invalid."""
    pairs = _url_pairs(_trimmed(url).partition("://")[2], sqlalchemy=False)
    return {key: value for key, value in pairs if value and key in _BROKER_OPTIONS}


def parse_service(text: str, name: str) -> dict[str, str] | None:
    """Returns the parameters of one service in the text of a pg_service.conf, or None if it is not there.

    Raises:
        DsnError: A line of the service is not a connection parameter.
    """
    found: dict[str, str] | None = None
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if line.startswith("["):
            if found is not None:
                break
            found = {} if line.startswith(f"[{name}]") else None
        elif found is not None and line and not line.startswith(("#", ";")):
            key, equals, value = map(str.strip, line.partition("="))
            key, value = _canonical(key.lower(), value)
            if not equals or key not in VARIABLES or key == "service":
                raise DsnError(f"line {number} does not set a connection parameter")
            if value:
                found.setdefault(key, value)
    return found


def find_password(text: str, host: Host, *, dbname: str, user: str) -> str | None:
    """Returns the password of the first matching line in the text of a .pgpass."""
    wanted = ({host.name, "localhost"} if host.is_socket else {host.name}, {str(host.port)}, {dbname}, {user})
    for line in text.split("\n"):
        found = re.match(r"((?:\\.|[^:\\])*+):" * 4 + r"((?:\\.|[^:])*+)", line.lstrip())
        if found is None or found[1].startswith("#"):
            continue
        *patterns, password = found.groups()
        if all(pattern == "*" or _unescaped(pattern) in names for pattern, names in zip(patterns, wanted, strict=True)):
            return _unescaped(password)
    return None


def from_variables(environ: Mapping[str, str]) -> dict[str, str]:
    """Returns the parameters that the PG* variables set."""
    found = {"sslmode": "require"} if environ.get("PGREQUIRESSL", "").startswith("1") else {}
    for key, variable in VARIABLES.items():
        value = environ.get(variable, "") if variable else ""
        if value := value.rstrip("\r\n") if key == "password" else value.strip():
            found[key] = value
    return found


def checked(parameters: Mapping[str, str]) -> dict[str, str]:
    """Validates the parameters from all sources. The result spells choices as libpq does and always has an `sslmode`.

    Raises:
        DsnError: A value is invalid, or two parameters conflict.
    """
    result = dict(parameters)
    for key in _CHOICES.keys() & result.keys():
        spelled = {choice.lower(): choice for choice in _CHOICES[key]}.get(result[key].lower().replace("_", "-"))
        if spelled is None:
            raise DsnError(f"{_with_variable(key)} must be one of {', '.join(_CHOICES[key])}")
        result[key] = spelled
    for key in _INTEGERS:
        if key in result and not re.fullmatch(r"\s*[+-]?[0-9]{1,9}\s*", result[key]):
            raise DsnError(f"{_with_variable(key)} must be a whole number")
    _refuse_unsupported(result)
    if proof := server_proof(result):
        if result.get("sslmode") == "disable":
            raise DsnError(f"{proof} needs TLS, so that Rota can verify the server; remove it, or sslmode=disable")
        result["sslmode"] = "verify-full"
    system_roots = result.get("sslrootcert") == "system"
    mode = result.setdefault("sslmode", "verify-full" if system_roots else "prefer")
    if system_roots and mode != "verify-full":
        raise DsnError("sslrootcert=system needs sslmode=verify-full")
    if result.get("sslnegotiation") == "direct" and mode in ("disable", "allow", "prefer"):
        raise DsnError("sslnegotiation=direct needs sslmode=require, verify-ca or verify-full")
    if result.get("sslsni") == "0" and mode == "verify-full":
        raise DsnError(f"with {_with_variable('sslsni')} set to 0, Rota cannot verify the server's name; set it to 1")
    if result.get("replication", "off").lower() not in ("0", "false", "no", "off"):
        raise DsnError("a replication connection cannot run Rota's statements; remove the parameter replication")
    return result


def _refuse_unsupported(parameters: Mapping[str, str]) -> None:
    for key, (harmless, fix) in _UNSUPPORTED.items():
        if key in parameters and parameters[key] not in harmless:
            raise DsnError(f"Rota's driver does not support {_with_variable(key)}; {fix}")
    # libpq, too, applies it only to sockets.
    if "requirepeer" in parameters and any(host.is_socket for host in hosts_of(parameters)):
        raise DsnError(
            f"Rota's driver does not support {_with_variable('requirepeer')}; "
            "remove it, and use a socket folder that only the server's user can write to"
        )


def server_proof(parameters: Mapping[str, str]) -> str | None:
    """Returns the parameter, as messages name it, because of which the server's certificate must be verified."""
    for key, harmless in _SERVER_PROOFS.items():
        if key in parameters and parameters[key] not in harmless:
            return _with_variable(key)
    return None


def merged(given: Mapping[str, str], defaults: Mapping[str, str]) -> dict[str, str]:
    """Returns the parameters of a connection string with their defaults.

    A CA file in the string is meant to be used, so the default `sslmode` is then one that checks it.
    """
    has_ca_file = given.get("sslrootcert", "system") != "system"
    implied = {"sslmode": "verify-ca"} if has_ca_file else {}
    return {**implied, **defaults, **given}


def hosts_of(parameters: Mapping[str, str]) -> list[Host]:
    """Returns the servers to try, in order.

    Raises:
        DsnError: A host or port is invalid, or their lists differ in length.
    """
    names, addresses, ports = (
        [part.strip() for part in parameters[key].split(",")] if key in parameters else []
        for key in ("host", "hostaddr", "port")
    )
    count = max(len(names), len(addresses), 1)
    if any(part and len(part) != count for part in (names, addresses)) or len(ports) not in (0, 1, count):
        raise DsnError("host, hostaddr and port must list the same number of servers")
    hosts = []
    for index in range(count):
        name, address = names[index] if names else "", addresses[index] if addresses else ""
        port = ports[index % len(ports)] if ports else ""
        if not name.startswith("/") and (found := _HOST_AND_PORT.fullmatch(name)):
            # asyncpg and SQLAlchemy allow host=name:port.
            name, port = found[1] or found[2], found[3] or port
        if port and not (re.fullmatch("[0-9]{1,5}", port) and 0 < int(port) < 65_536):
            raise DsnError(f"{_with_variable('port')} must be a number from 1 to 65535; {_ENCODING_ADVICE}")
        if name.startswith("@"):
            raise DsnError("asyncpg cannot connect to an abstract Unix socket; use a socket folder or TCP")
        number = int(port or DEFAULT_PORT)
        if name.startswith("/"):
            # A stray PGHOSTADDR must not send the connections of an embedded database to another server.
            hosts.append(Host(name, number, name))
        elif name or address:
            hosts.append(Host(address or name, number, name or address))
        else:
            hosts += [Host(default, number, default) for default in DEFAULT_HOSTS]
    return hosts


def server_settings(parameters: Mapping[str, str], *, own: Mapping[str, str]) -> dict[str, str]:
    """Returns the parameters that go to the server. `client_encoding` does not: asyncpg needs UTF-8.

    Args:
        parameters: The connection parameters.
        own: Rota's session settings, which override all but the user's application name. `options` are joined.
    """
    found = {key: value for key, value in parameters.items() if key not in VARIABLES or key == "options"} | dict(own)
    if "options" in own and "options" in parameters:
        found["options"] = f"{parameters['options']} {own['options']}"
    if name := parameters.get("application_name") or parameters.get("fallback_application_name"):
        found["application_name"] = name
    return found


def secrets_in(dsn: str) -> set[str]:
    """Returns the passwords and keys in a connection string, decoded and as written."""
    try:
        parameters = parse(dsn)
    except DsnError:
        return set()
    written = re.findall(r"://[^:/]*:([^/]*)@", dsn) if "password" in parameters else []
    return {parameters.get(key, "") for key in SECRETS}.union(written) - {""}


def show(dsn: str, defaults: Mapping[str, str] | None = None) -> str:
    """Returns the servers and the database as a URL without user, password or query, for logs and messages.

    Args:
        dsn: The connection string, valid or not.
        defaults: The parameters from the service file and the PG* variables.
    """
    if not is_for_postgres(dsn):
        return "an address that is not postgresql://…"
    if (scheme := _SCHEME.match(_trimmed(dsn))) and _may_have_unencoded_password(rest := _trimmed(dsn)[scheme.end() :]):
        dsn = ONLY_VARIABLES + rest.rpartition("@")[2]
    try:
        parameters = {**(defaults or {}), **parse(dsn)}
        hosts = hosts_of(parameters)
    except DsnError:
        return "postgresql://…"
    servers_shown = ",".join(dict.fromkeys(_show_host(host, with_port="port" in parameters) for host in hosts))
    if "host" not in parameters and "hostaddr" not in parameters:
        servers_shown = "local socket"
    return f"postgresql://{servers_shown}" + (f"/{parameters['dbname']}" if "dbname" in parameters else "")


def _may_have_unencoded_password(rest: str) -> bool:
    """Whether an @ follows the first slash of a URL, outside a query that begins with a known parameter."""
    return "@" in _QUERY_START.split(rest, maxsplit=1)[0].partition("/")[2]


def _show_host(host: Host, *, with_port: bool) -> str:
    if host.is_socket:
        return "local socket"
    name = f"[{host.name}]" if ":" in host.name else host.name
    return f"{name}:{host.port}" if with_port or host.port != DEFAULT_PORT else name


def _trimmed(dsn: str) -> str:
    """Removes whitespace and the quotes that `docker run --env-file` leaves around a value."""
    text = dsn.strip()
    return text[1:-1].strip() if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"" else text


def _url_pairs(rest: str, *, sqlalchemy: bool) -> list[tuple[str, str]]:
    """Splits what follows `://`. As in libpq, only a slash ends the user and password: they may contain ? # [ and ]."""
    account = _QUERY_START.split(rest.partition("/")[0], maxsplit=1)[0].rpartition("@")
    user, _, password = account[0].partition(":")
    location, _, query = rest[len(account[0] + account[1]) :].partition("?")
    servers, _, dbname = location.partition("/")
    hosts, ports = [], []
    for server in servers.split(","):
        if (found := _HOST_AND_PORT.fullmatch(server)) is None:
            raise DsnError(f"the host is invalid; put an IPv6 address in brackets, and {_ENCODING_ADVICE}")
        hosts.append(found[1] or found[2])
        ports.append(found[3] or "")
    written = {
        "user": user,
        "password": password,
        "host": ",".join(hosts),
        "port": ",".join(ports) if any(ports) else "",
        "dbname": dbname,
    }
    return [(key, _decoded(value)) for key, value in written.items()] + _query_pairs(query, sqlalchemy=sqlalchemy)


def _query_pairs(query: str, *, sqlalchemy: bool) -> list[tuple[str, str]]:
    pairs = []
    for item in filter(None, query.split("&")):
        key, equals, value = item.partition("=")
        key = _decoded(key)
        if not equals or not re.fullmatch(r"[\w.$]+", key):
            raise DsnError(f"the query is not a list of name=value; {_ENCODING_ADVICE}")
        if key.lower() in VARIABLES:
            key = key.lower()
        # libpq keeps a plus sign, and Python's urlencode writes one for a space. Only options commonly has spaces.
        if sqlalchemy or key not in VARIABLES or (key == "options" and "%20" not in value):
            value = value.replace("+", " ")
        if key not in _SQLALCHEMY_OPTIONS:
            pairs.append((key, _decoded(value)))
    if sqlalchemy:
        pairs.append(("host", ",".join(value for key, value in pairs if key == "host")))
    return pairs


def _keyword_pairs(text: str) -> list[tuple[str, str]]:
    pairs: list[tuple[str, str]] = []
    position = 0
    while position < len(text):
        found = _KEYWORD_PAIR.match(text, position)
        if found is None:
            raise DsnError("it is not a list of key=value; put a value with spaces in single quotes, and close them")
        if found[1] not in VARIABLES and found[1] not in _ALIASES:
            near = difflib.get_close_matches(found[1].lower(), VARIABLES, n=1, cutoff=0.7)
            hint = f" (did you mean {near[0]}?)" if near else ""
            raise DsnError(f"key number {len(pairs) + 1} is not a connection parameter{hint}")
        pairs.append((found[1], _unescaped(found[2] or found[3] or "")))
        position = found.end()
    return pairs


def _canonical(key: str, value: str) -> tuple[str, str]:
    if key == "database":
        return "dbname", value
    if key == "requiressl":
        return "sslmode", "require" if value.startswith("1") else "prefer"
    if key == "ssl":
        return "sslmode", {"true": "require", "1": "require", "false": "disable", "0": "disable"}.get(
            value.lower(), value
        )
    return key, value


def _decoded(text: str) -> str:
    try:
        return unquote(text, errors="strict")
    except UnicodeDecodeError:
        raise DsnError("a percent-encoded value is not UTF-8; write a literal % as %25") from None


def _unescaped(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text, flags=re.DOTALL)


def _with_variable(key: str) -> str:
    return f"{key} (or {VARIABLES[key]})" if VARIABLES[key] else key
