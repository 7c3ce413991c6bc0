"""Completes a connection string from the PG* variables and the files that libpq reads, and builds its TLS context.

A default file in the home folder that is missing or inaccessible counts as absent. A file that a parameter names and
that cannot be used is an error with the file's name.
"""

import contextlib
import getpass
import os
import ssl
from collections.abc import Mapping
from typing import Any, Final

from rota import settings
from rota.errors import SettingsError
from rota.formats import dsn
from rota.formats.dsn import DsnError, Host
from rota.io.logs.log import get_logger
lazy from rota.formats.textfiles import TextFileError, read_text
lazy from rota.io.net.pem import ca_file, pem_file

log = get_logger(__name__)

SYSTEM_FOLDERS: Final = ("/etc/postgresql-common", "/etc/sysconfig/pgsql", "/etc")
"""Where common builds of libpq look for pg_service.conf unless PGSYSCONFDIR is set."""

_warned: set[tuple[str, str]] = set()


def defaults_for(given: Mapping[str, str]) -> dict[str, str]:
    """Returns the default parameters: those of the service file, which override those of the PG* variables.

    Raises:
        DsnError: The service is not defined, or its file cannot be read.
    """
    environ = settings.postgres_variables()
    defaults = dsn.from_variables(environ)
    name = given.get("service") or defaults.get("service")
    if name is None:
        return defaults
    folders = [environ["PGSYSCONFDIR"]] if environ.get("PGSYSCONFDIR") else SYSTEM_FOLDERS
    user_file = environ.get("PGSERVICEFILE") or os.path.expanduser("~/.pg_service.conf")
    for path in filter(os.path.exists, [user_file, *(os.path.join(folder, "pg_service.conf") for folder in folders)]):
        try:
            service = dsn.parse_service(read_text(path), name)
        except (TextFileError, DsnError) as error:
            raise DsnError(f"the service file {path} cannot be read: {error}") from None
        if service is not None:
            return defaults | service
    if "service" in given or "host" not in given:
        raise DsnError(f"the service {name!r} is not defined in {user_file}")
    return defaults


def resolve(text: str, *, pooled: bool = False) -> dict[str, str]:
    """Returns all parameters of a connection string, validated, with `user` and `dbname` always among them.

    Args:
        text: The connection string.
        pooled: Whether it names a transaction pooler, which would reject the session settings in PGOPTIONS.

    Raises:
        DsnError: The connection string or a default is invalid.
    """
    given = dsn.parse(text)
    defaults = defaults_for(given)
    if pooled:
        defaults.pop("options", None)
    parameters = dsn.checked(dsn.merged(given, defaults))
    if "user" not in parameters:
        try:
            parameters["user"] = getpass.getuser()
        except KeyError, OSError:
            raise DsnError("it names no user, and the user of this process has no name; set PGUSER") from None
    parameters.setdefault("dbname", parameters["user"])
    return parameters


def password_for(host: Host, parameters: Mapping[str, str]) -> str:
    """Returns the password parameter if set, or the entry of the password file, or an empty string."""
    if "password" in parameters:
        return parameters["password"]
    path = os.path.expanduser(parameters.get("passfile", "~/.pgpass"))
    try:
        if not os.path.isfile(path):
            if "passfile" in parameters and path != os.devnull:
                _warn_once("passfile", f"{path} is missing or inaccessible")
        elif os.stat(path).st_mode & 0o077:
            _warn_once("passfile", f"other users can access {path}: set its mode to 0600")
        else:
            text = read_text(path, errors="replace")
            return dsn.find_password(text, host, dbname=parameters["dbname"], user=parameters["user"]) or ""
    except (OSError, TextFileError) as error:
        _warn_once("passfile", f"{path} cannot be read: {error}")
    return ""


def _named_context(host_name: str | None) -> ssl.SSLContext:
    """Returns a context that sends and verifies the name in `host`, also when the connection goes to `hostaddr`."""

    # Not defined at import: gevent may replace ssl.SSLContext later, and the original's setters then recurse forever.
    class NamedContext(ssl.SSLContext):
        def wrap_bio(self, incoming: Any, outgoing: Any, *_: Any, **__: Any) -> ssl.SSLObject:
            return super().wrap_bio(incoming, outgoing, server_hostname=host_name)

    return NamedContext(ssl.PROTOCOL_TLS_CLIENT)


def tls_context(host: Host, parameters: Mapping[str, str]) -> ssl.SSLContext:
    """Builds the context for one connection, so that a renewed certificate is used without a restart.

    Raises:
        SettingsError: A certificate or key file cannot be used. The message names the parameter and the file.
    """
    context = _named_context(None if parameters.get("sslsni") == "0" else host.name)
    context.check_hostname = parameters["sslmode"] == "verify-full"
    context.minimum_version = ssl.TLSVersion[parameters.get("ssl_min_protocol_version", "TLSv1.2").replace(".", "_")]
    if "ssl_max_protocol_version" in parameters:
        context.maximum_version = ssl.TLSVersion[parameters["ssl_max_protocol_version"].replace(".", "_")]
    context.set_alpn_protocols(["postgresql"])
    if "sslkeylogfile" in parameters:
        try:
            context.keylog_filename = parameters["sslkeylogfile"]
        except OSError as error:
            _warn_once("sslkeylogfile", f"the file cannot be opened: {error.strerror}")
    _load_roots(context, parameters)
    if parameters.get("sslcertmode") != "disable":
        _load_client_certificate(context, parameters)
    return context


def _load_roots(context: ssl.SSLContext, parameters: Mapping[str, str]) -> None:
    mode = parameters["sslmode"]
    roots = parameters.get("sslrootcert") or _default_file("root.crt")
    if roots is None and dsn.server_proof(parameters):
        roots = "system"
    if roots is None and mode.startswith("verify"):
        raise SettingsError(
            f"sslmode={mode} needs a CA file, and ~/.postgresql/root.crt is missing or inaccessible. "
            "Set sslrootcert to the file, or to `system` for the system's certificates."
        )
    if roots is None or mode in ("allow", "prefer"):
        context.verify_mode = ssl.CERT_NONE
        for key in parameters.keys() & {"sslrootcert", "sslcrl", "sslcrldir"}:
            _warn_once(key, "the server's certificate is not verified: use sslmode=verify-full with sslrootcert")
        return
    if roots == "system":
        context.load_default_certs()
    else:
        with ca_file(roots, setting="sslrootcert") as name:
            context.load_verify_locations(cafile=name)
    if revoked := parameters.get("sslcrl") or _default_file("root.crl"):
        with ca_file(revoked, setting="sslcrl") as name:
            context.load_verify_locations(cafile=name)
    if folder := parameters.get("sslcrldir"):
        if not os.path.isdir(folder):
            raise SettingsError(
                f"sslcrldir = {folder!r} is missing or inaccessible. Give a folder of revocation lists."
            )
        context.load_verify_locations(capath=folder)
    if revoked or folder:
        context.verify_flags |= ssl.VERIFY_CRL_CHECK_CHAIN


def _load_client_certificate(context: ssl.SSLContext, parameters: Mapping[str, str]) -> None:
    certificate = parameters.get("sslcert") or _default_file("postgresql.crt")
    if certificate is None:
        return
    key = parameters.get("sslkey") or _default_file("postgresql.key")
    culprit = f"sslcert = {certificate!r}"
    try:
        with contextlib.ExitStack() as stack:
            try:
                certificate_name = stack.enter_context(pem_file(certificate))
            except TextFileError as error:
                if not isinstance(error.__cause__, FileNotFoundError | NotADirectoryError):
                    raise
                # libpq connects without one, too, and PGSSLCERT is often set to a missing file on purpose.
                _warn_once("sslcert", f"{certificate} does not exist: no client certificate is sent")
                return
            culprit = f"sslkey = {key!r}"
            key_name = stack.enter_context(pem_file(key)) if key else None
            # A function, because OpenSSL would otherwise prompt on the terminal.
            context.load_cert_chain(certificate_name, key_name, password=lambda: parameters.get("sslpassword", ""))
    except ssl.SSLError:
        raise SettingsError(
            f"The client certificate {certificate} cannot be loaded. Check that sslcert and sslkey are PEM files that "
            "belong together, and that sslpassword is set if the key is encrypted."
        ) from None
    except (OSError, TextFileError) as error:
        raise SettingsError(f"{culprit} cannot be read: {error}.") from None


def _default_file(name: str) -> str | None:
    path = os.path.expanduser(f"~/.postgresql/{name}")
    return path if os.path.isfile(path) else None


def _warn_once(parameter: str, reason: str) -> None:
    if (parameter, reason) not in _warned:
        _warned.add((parameter, reason))
        log.warning("database connection parameter is ignored", parameter=parameter, reason=reason)
