"""Parses and validates exec.toml, the exec server's configuration. This module is pure: the caller reads the file.

Each error names its location, such as `services.transcode.args.height`, and what is expected there. Unknown keys are
errors too, because a misspelled limit would silently not apply.
"""

import difflib
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final, Literal

from rota import settings
from rota.errors import SettingsError
from rota.formats.textfiles import TextFileError, parse_toml
from rota.formats.units import parse_boolean, parse_size
from rota.slots.server.files import Files, file_names
from rota.slots.server.service import DEFAULT_WAITGROUP, Limits, Service, Waitgroup
from rota.slots.server.template import (
    NAME,
    OPTION,
    REST,
    SCRATCH,
    SLOT,
    ArgumentType,
    Template,
    Word,
    argument_type,
    parse_word,
)

SERVICES_MAX: Final = 1000
SLOTS_MAX: Final = 10_000
DAY_S: Final = 86_400.0
TIB: Final = 1024**4
STDERR_BYTES_MAX: Final = 128 * 1024
"""The highest `stderr_max`. JSON may need six bytes for one, and the receipt must fit into a frame of 1 MiB."""


@dataclass(frozen=True, slots=True)
class ServerSection:
    """The `[server]` table.

    Attributes:
        host: The address to listen on. A non-loopback address requires a token.
        port: The port to listen on.
        token: The bearer token that clients must send.
        tls_cert: The certificate file.
        tls_key: The file with the certificate's private key.
        scratch: The parent of the commands' working directories; `None` uses the system's temporary directory.
        state: The directory that keeps run times and the log of running commands across restarts; `None` keeps nothing.
        drain_s: How long running commands may continue after SIGTERM.
        offer_timeout_s: How long a client has to answer an offer.
        frame_bytes_max: The largest frame accepted.
        fast_reserve: Whether some slots are reserved for quick services.
        fair_by: Whether connections or tenants take turns within a priority.
        weights: The grants per round for each tenant, 1 by default. Only valid if tenants take turns.
        weight_max: The highest weight that a connection may request if connections take turns; 1 makes all equal.
        floor: One grant in this many goes to the priority that has waited longest; `None` makes priority strict.
        pipe_hosts: The hosts allowed in stream URLs; empty allows any.
    """

    host: str = "127.0.0.1"
    port: int = 8750
    token: str | None = None
    tls_cert: str | None = None
    tls_key: str | None = None
    scratch: str | None = None
    state: str | None = None
    drain_s: float = 30.0
    offer_timeout_s: float = 10.0
    frame_bytes_max: int = 1024 * 1024
    fast_reserve: bool = True
    fair_by: Literal["connection", "tenant"] = "connection"
    weights: Mapping[str, int] = field(default_factory=dict)
    weight_max: int = 1
    floor: int | None = None
    pipe_hosts: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ExecConfig:
    """The contents of exec.toml. If it declares no waitgroups, there is one named `default` with a slot per CPU."""

    server: ServerSection
    waitgroups: Mapping[str, Waitgroup]
    services: Mapping[str, Service]


def read_exec_config(text: str, *, source: str = "exec.toml", cpus: int = 1) -> ExecConfig:
    """Parses the text of an exec.toml.

    Args:
        text: The file's contents.
        source: The file's name, for error messages.
        cpus: The number of slots in the default waitgroup, if none is declared.

    Raises:
        SettingsError: The configuration is invalid. The message names the location and what is expected.
    """
    try:
        root = parse_toml(text)
    except TextFileError as error:
        raise SettingsError(f"{source} is not valid TOML: {error}.") from None
    try:
        return _config(_Table(root, ""), cpus)
    except _ConfigError as error:
        raise SettingsError(f"{source}: {error}.") from None


class _ConfigError(Exception):
    def __init__(self, location: str, message: str) -> None:
        super().__init__(f"{location}: {message}" if location else message)


class _Table:
    """One TOML table. `done` rejects the keys that were never read."""

    def __init__(self, values: Any, location: str) -> None:
        if not isinstance(values, dict):
            raise _ConfigError(location, "expected a table")
        self.values: dict[str, Any] = values
        self.location = location
        self._known: list[str] = []

    def location_of(self, key: str) -> str:
        key = settings.shortened(key)
        return f"{self.location}.{key}" if self.location else key

    def take[T](self, key: str, check: Callable[[Any], T], default: T) -> T:
        self._known.append(key)
        if key not in self.values:
            return default
        try:
            return check(self.values[key])
        except ValueError as error:
            raise _ConfigError(self.location_of(key), str(error)) from None

    def table(self, key: str) -> _Table:
        self._known.append(key)
        return _Table(self.values.get(key, {}), self.location_of(key))

    def done(self) -> None:
        for key in self.values:
            if key not in self._known:
                similar = difflib.get_close_matches(key, self._known, 1)
                hint = f"did you mean {similar[0]}" if similar else f"valid keys are {', '.join(self._known)}"
                raise _ConfigError(self.location_of(key), f"unknown setting; {hint}")


def _config(root: _Table, cpus: int) -> ExecConfig:
    server = _server(root.table("server"))
    groups, services = root.table("waitgroups"), root.table("services")
    root.done()
    waitgroups = {name: _waitgroup(name, groups) for name in groups.values}
    if not waitgroups:
        waitgroups = {DEFAULT_WAITGROUP: Waitgroup(DEFAULT_WAITGROUP, max(1, cpus))}
    if not services.values:
        raise _ConfigError("services", "no service is declared: an exec server without any has nothing to run")
    if len(services.values) > SERVICES_MAX:
        raise _ConfigError("services", f"declare at most {SERVICES_MAX:,}")
    return ExecConfig(server, waitgroups, {name: _service(name, services, waitgroups) for name in services.values})


def _server(table: _Table) -> ServerSection:
    default = ServerSection()
    host, port = table.take("listen", _address, (default.host, default.port))
    section = ServerSection(
        host=host,
        port=port,
        token=table.take("token", settings.token, None),
        tls_cert=table.take("tls_cert", _text, None),
        tls_key=table.take("tls_key", _text, None),
        scratch=table.take("scratch", _text, None),
        state=table.take("state", _text, None),
        drain_s=table.take("drain_s", settings.seconds(0, DAY_S), default.drain_s),
        offer_timeout_s=table.take("offer_timeout_s", settings.seconds(0.05, 600), default.offer_timeout_s),
        frame_bytes_max=table.take("frame_bytes_max", _bytes(64 * 1024), default.frame_bytes_max),
        fast_reserve=table.take("fast_reserve", _flag, default.fast_reserve),
        fair_by=table.take("fair_by", _fair_by, default.fair_by),
        weights=_weights(table.table("weights")),
        weight_max=table.take("weight_max", settings.whole(1, 1000), default.weight_max),
        floor=table.take("floor", settings.whole(2, 1000), None),
        pipe_hosts=table.take("pipe_hosts", _texts, ()),
    )
    table.done()
    if (section.tls_cert is None) != (section.tls_key is None):
        raise _ConfigError(table.location, "tls_cert and tls_key belong together: set both or neither")
    if section.weights and section.fair_by != "tenant":
        raise _ConfigError(
            table.location_of("weights"), 'tenants have weights only where they take turns: add fair_by = "tenant"'
        )
    return section


def _weights(table: _Table) -> dict[str, int]:
    return {name: table.take(name, settings.whole(1, 1000), 1) for name in table.values}


def _waitgroup(name: str, groups: _Table) -> Waitgroup:
    table = groups.table(name)
    if not NAME.fullmatch(name.replace("-", "_")):
        raise _ConfigError(
            table.location, "a name is up to 64 letters, digits, _ and -, and must not start with a digit"
        )
    processes = table.take("processes", settings.whole(1, SLOTS_MAX), 0)
    table.done()
    if not processes:
        raise _ConfigError(table.location_of("processes"), "set how many commands may run at once (at least 1)")
    return Waitgroup(name, processes)


def _service(name: str, services: _Table, waitgroups: Mapping[str, Waitgroup]) -> Service:
    table = services.table(name)
    if not NAME.fullmatch(name.replace("-", "_")):
        raise _ConfigError(
            table.location, "a name is up to 64 letters, digits, _ and -, and must not start with a digit"
        )
    default = Limits()
    service = Service(
        name=name,
        template=_template(table),
        waitgroup=table.take("waitgroup", _text, DEFAULT_WAITGROUP),
        limits=Limits(
            timeout_s=table.take("timeout_s", settings.seconds(0.05, 30 * DAY_S), default.timeout_s),
            stall_s=table.take("stall_s", _seconds_or_none(0.2, 30 * DAY_S), default.stall_s),
            memory_bytes_max=table.take("memory_max", _bytes(1024 * 1024), None),
            stdout_bytes_max=table.take("stdout_max", _bytes(0), default.stdout_bytes_max),
            grace_s=table.take("grace_s", settings.seconds(0, 600), default.grace_s),
            input_bytes_max=table.take("input_max", _bytes(0), default.input_bytes_max),
            output_bytes_max=table.take("output_max", _bytes(0), default.output_bytes_max),
            stderr_bytes_max=table.take("stderr_max", _bytes(1000, STDERR_BYTES_MAX), default.stderr_bytes_max),
        ),
        env=_env(table.table("env")),
        env_types=_types(table.table("accepts_env")),
        files=Files(table.take("inputs", file_names, ()), table.take("outputs", partial(file_names, folders=True), ())),
        success_codes=table.take("success_codes", _exit_statuses, frozenset[int]()),
    )
    table.done()
    if service.waitgroup not in waitgroups:
        known = ", ".join(waitgroups)
        raise _ConfigError(
            table.location_of("waitgroup"), f"there is no waitgroup '{service.waitgroup}': use one of {known}"
        )
    if REST in service.env_types:
        raise _ConfigError(table.location_of("accepts_env"), "a variable cannot be called *")
    for file in (*service.files.inputs, *service.files.outputs):
        if any(output.startswith(f"{file}/") for output in service.files.outputs):
            raise _ConfigError(table.location_of("outputs"), f"'{file}' is declared as both a file and a folder")
    if SLOT in service.template.types:
        if SLOT in _placeholders(service.env.values()):
            raise _ConfigError(table.location_of("args.slot"), "{slot} in env is the slot number; rename the argument")
    elif SLOT in _placeholders((*service.template.words, *service.env.values())):
        return replace(service, slot_numbers=range(waitgroups[service.waitgroup].processes))
    return service


def _placeholders(words: Iterable[Word]) -> set[str]:
    return {piece.placeholder for word in words for piece in word if piece.placeholder is not None}


def _template(table: _Table) -> Template:
    empty: tuple[Word, ...] = ()
    words = table.take("command", _command, empty)
    types = _types(table.table("args"))
    options = _options(table.table("options"))
    location = table.location_of("command")
    if not words:
        raise _ConfigError(location, 'name the program and its arguments, as ["program", "--option", "{name}"]')
    if any(piece.placeholder is not None for piece in words[0]):
        raise _ConfigError(location, "the program itself cannot be a placeholder: a caller must not choose what runs")
    used = _placeholders(words) - ({SCRATCH, SLOT} - types.keys())
    if SCRATCH in types:
        raise _ConfigError(table.location_of("args.scratch"), "{scratch} is the command's folder; rename the argument")
    if options and REST not in used:
        raise _ConfigError(table.location_of("options"), "the command has no {*} to mark where the options go")
    for placeholder in sorted(used - set(types) - ({REST} if options else set())):
        raise _ConfigError(
            location, f'{{{placeholder}}} has no type: declare it, as args = {{ {_quoted(placeholder)} = "word" }}'
        )
    for name in types:
        if name not in used:
            raise _ConfigError(table.location_of(f"args.{name}"), f"the command does not use {{{name}}}")
    rest_words = [word for word in words if any(piece.placeholder == REST for piece in word)]
    if rest_words and (len(rest_words) > 1 or len(rest_words[0]) > 1 or rest_words[0][0].literal or len(used) > 1):
        raise _ConfigError(location, "{*} must appear once, as a word of its own, and be the only placeholder")
    return Template(words, types, options)


def _options(table: _Table) -> dict[str, ArgumentType | None]:
    for name in table.values:
        if not OPTION.fullmatch(name):
            raise _ConfigError(table.location_of(name), "an option is one or two dashes and a name, as in -show_format")
    return {name: table.take(name, _option_type, None) for name in table.values}


def _option_type(value: Any) -> ArgumentType | None:
    if isinstance(value, str) and value.strip() == "flag":
        return None
    try:
        declared = argument_type(value)
    except ValueError as error:
        raise ValueError(f"{error}; an option without a value is a 'flag'") from None
    if declared.default is not None:
        raise ValueError("an option has no default: write the option and its value into the command, before {*}")
    return declared


def _exit_statuses(value: Any) -> frozenset[int]:
    try:
        return frozenset(map(settings.whole(0, 255), value if isinstance(value, list) else [value]))
    except ValueError:
        raise ValueError("expected a list of exit statuses from 0 to 255, such as [0, 3]") from None


def _quoted(placeholder: str) -> str:
    return f'"{placeholder}"' if placeholder == REST else placeholder


def _types(table: _Table) -> dict[str, ArgumentType]:
    parsed = {}
    for name in table.values:
        if name != REST and not NAME.fullmatch(name):
            raise _ConfigError(
                table.location_of(name), "a name is letters, digits and _, and must not start with a digit"
            )
        parsed[name] = table.take(name, argument_type, ArgumentType("word"))
    return parsed


def _env(table: _Table) -> dict[str, Word]:
    parsed: dict[str, Word] = {}
    empty: Word = ()
    for name in table.values:
        if not NAME.fullmatch(name):
            raise _ConfigError(table.location_of(name), "a variable's name must consist of letters, digits and _")
        word = table.take(name, parse_word, empty)
        if _placeholders([word]) - {SCRATCH, SLOT}:
            raise _ConfigError(
                table.location_of(name),
                "only {scratch} and {slot} are allowed in a variable; use accepts_env for callers",
            )
        parsed[name] = word
    return parsed


def _command(value: Any) -> tuple[Word, ...]:
    if not isinstance(value, list) or not value:
        raise ValueError("expected a list of words, because no shell splits a string")
    words = tuple(parse_word(word) for word in value)
    if not value[0]:
        raise ValueError("the program has no name")
    return words


def _text(value: Any) -> str:
    if not isinstance(value, str) or not value.strip():
        raise ValueError("expected a non-empty string")
    return value.strip()


def _texts(value: Any) -> tuple[str, ...]:
    if not isinstance(value, list):
        raise ValueError("expected a list of strings")
    return tuple(_text(item) for item in value)


def _fair_by(value: Any) -> Literal["connection", "tenant"]:
    word = value.strip().lower() if isinstance(value, str) else ""
    if word == "connection":
        return "connection"
    if word == "tenant":
        return "tenant"
    raise ValueError("use connection or tenant")


def _flag(value: Any) -> bool:
    return parse_boolean(str(value) if isinstance(value, str) or value in (0, 1) else "")


def _seconds_or_none(low: float, high: float) -> Callable[[Any], float | None]:
    """Returns a check for a duration that can be turned off with `false`, `"off"` or `"no"`."""

    def check(value: Any) -> float | None:
        if value is False or (isinstance(value, str) and value.strip().lower() in ("false", "off", "no")):
            return None
        return settings.seconds(low, high)(value)

    return check


def _bytes(low: int, high: int = TIB) -> Callable[[Any], int]:
    def check(value: Any) -> int:
        try:
            return settings.whole(low, high)(parse_size(value) if isinstance(value, str) else value)
        except ValueError:
            highest, examples = ("1 TiB", "'512 MiB', '512Mi' or '2GB'") if high == TIB else (f"{high:,}", "'64 KiB'")
            raise ValueError(f"use a size in bytes from {low:,} to {highest}, as a number or as {examples}") from None

    return check


def _address(value: Any) -> tuple[str, int]:
    host, colon, port = value.strip().rpartition(":") if isinstance(value, str) else ("", "", "")
    if not colon or not host or not re.fullmatch("[0-9]{1,5}", port) or int(port) > 65_535:
        raise ValueError("use an address and a port, such as '127.0.0.1:8750'")
    return host.strip("[]"), int(port)
