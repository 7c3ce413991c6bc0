"""Validates and converts the values of settings, for `rota.toml`, the environment and `exec.toml`."""

import contextlib
import functools
import ipaddress
import re
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final

from rota.formats.hosts import proxy_url
from rota.formats.units import DAY_S, MIB, parse_duration, parse_size
lazy from rota.model.runner_labels import parse_labels

DECIMAL_PLACES_MAX: Final = 6


@dataclass(frozen=True, slots=True)
class Check[T]:
    """Validates one value, and describes the values that it accepts.

    Attributes:
        convert: Returns the converted value. For an invalid one it returns None or raises `ValueError`.
        allowed: The accepted values in short, for the settings reference: `2 to 100`.
        expected: The same as a noun phrase, for error messages, if `allowed` is not one already.
    """

    convert: Callable[[Any], T | None]
    allowed: str
    expected: str = ""

    def __call__(self, value: Any) -> T:
        """Returns the converted value.

        Raises:
            ValueError: The value is invalid. The message is a clause that says what to use instead.
        """
        with contextlib.suppress(ValueError):
            if (converted := self.convert(value)) is not None:
                return converted
        raise ValueError(f"use {self.expected or self.allowed}")


def stripped(value: str) -> str:
    """Removes surrounding whitespace, and the byte order mark of a file that the value was copied from."""
    return value.strip().removeprefix("\ufeff").strip()


def _to_text(value: Any) -> str | None:
    return (stripped(value) or None) if isinstance(value, str) else None


def _to_comma_separated(value: Any) -> str | None:
    return ",".join(map(text, value)) if isinstance(value, list | tuple) else _to_text(value)


def _to_names(value: Any) -> tuple[str, ...] | None:
    words = value.split(",") if isinstance(value, str) else value
    if isinstance(words, list | tuple) and words and all(isinstance(word, str) and word.strip() for word in words):
        return tuple(dict.fromkeys(word.strip() for word in words))
    return None


def _to_labels(value: Any) -> tuple[str, ...]:
    return parse_labels(value)


def _to_url_prefix(value: Any) -> str | None:
    if not isinstance(value, str):
        return None
    parts = [part for part in stripped(value).split("/") if part]
    valid = all(re.fullmatch(r"[\w.~@+-]{1,100}", part) and part.strip(".") for part in parts)
    return "".join(f"/{part}" for part in parts) if valid else None


def _to_proxies(value: Any) -> str:
    listed = comma_separated(value).lower()
    if listed in ("*", "none"):
        return listed
    return ",".join(str(ipaddress.ip_network(part, strict=False)) for part in listed.replace(",", " ").split())


def _matching(pattern: str) -> Callable[[Any], str | None]:
    return lambda value: found if re.fullmatch(pattern, found := text(value)) else None


def _to_switch(value: Any) -> bool | None:
    word = str(value).strip().lower() if isinstance(value, int | str) else ""
    if word in ("true", "yes", "on", "1"):
        return True
    if word in ("false", "no", "off", "0"):
        return False
    return None


def _to_switch_or_always(value: Any) -> bool | str | None:
    return "always" if str(value).strip().lower() == "always" else _to_switch(value)


def _to_switch_or_networks(value: Any) -> bool | str | None:
    if isinstance(value, bool):
        return value
    listed = comma_separated(value).lower()
    if listed in ("true", "yes", "on", "1", "false", "no", "off", "0"):
        return listed in ("true", "yes", "on", "1")
    networks = [ipaddress.ip_network(network, strict=False) for network in listed.replace(",", " ").split()]
    return ",".join(map(str, networks)) or None


text: Final = Check(_to_text, "text", "text that is not blank")
comma_separated: Final = Check(_to_comma_separated, "comma-separated text, or a list")
switch: Final = Check(_to_switch, "true or false")
switch_or_always: Final = Check(_to_switch_or_always, "true, false or always")
switch_or_networks: Final = Check(_to_switch_or_networks, "true, false, or networks such as 10.1.0.0/16,127.0.0.1")
names: Final = Check(_to_names, "a name or a list of names")
labels: Final = Check(_to_labels, "up to 32 labels such as region=eu or gpu, of letters, digits and _./:+-")


def _to_version(value: Any) -> str | None:
    # TOML reads 4.10 as the number 4.1, so only whole numbers may be written without quotes.
    return _matching(r"[0-9]{1,4}(\.[0-9]{1,4}){0,2}")(str(value) if type(value) is int else value)


version: Final = Check(
    _to_version, 'a version such as "4.6"', 'a version such as "4.6", with the quotes in a TOML file'
)
image_digest: Final = Check(
    _matching(r"sha256:[0-9a-f]{64}"),
    "a digest",
    "sha256: and 64 hexadecimal digits, as `rota runner build-image` prints",
)
url_prefix: Final = Check(_to_url_prefix, "a path such as /rota")
proxies: Final = Check(_to_proxies, "comma-separated IP addresses or networks, * or none")
proxy: Final = Check(
    lambda value: text(value) if proxy_url(text(value)) else None,
    "a URL",
    "a URL such as http://proxy.example.com:3128, with any password percent-encoded",
)
token: Final = Check(
    _matching(r"[\x20-\x7e]+"), "printable ASCII", "printable ASCII characters, because it is sent in an HTTP header"
)
kind_name: Final = Check(_matching(r"[^\x00]{1,200}"), "a name of 1 to 200 characters")
schema_name: Final = Check(
    _matching(r"(?!pg_)[a-z_][a-z0-9_]{0,40}"),
    "up to 41 lower-case letters, digits and underscores, not starting with a digit or pg_",
)
metric_prefix: Final = Check(
    _matching(r"[a-zA-Z_][a-zA-Z0-9_]{0,40}"), "up to 41 letters, digits and underscores, not starting with a digit"
)


def one_of(*choices: str, **aliases: str) -> Check[str]:
    """Accepts one of `choices` in any letter case. Each alias is converted to the choice that it maps to."""
    accepted = {choice: choice for choice in choices} | aliases
    return Check(lambda value: accepted.get(text(value).lower()), f"{', '.join(choices[:-1])} or {choices[-1]}")


def whole(low: int, high: int) -> Check[int]:
    """Accepts a whole number from `low` to `high`, also as text."""

    def convert(value: Any) -> int | None:
        if isinstance(value, str) and re.fullmatch(r"[+-]?\d{1,12}", value.strip()):
            value = int(value)
        return value if isinstance(value, int) and not isinstance(value, bool) and low <= value <= high else None

    bounds = f"{low} to {high:,}"
    return Check(convert, bounds, f"a whole number from {bounds}")


port: Final = whole(0, 65_535)


def number(
    low: float, high: float, *, parse: Callable[[str], float] = float, expected: str = "a number from {}"
) -> Check[float]:
    """Accepts a number from `low` to `high`, or text that `parse` turns into one."""

    def convert(value: Any) -> float | None:
        if isinstance(value, str):
            value = parse(value)
        is_number = isinstance(value, int | float) and not isinstance(value, bool)
        return float(value) if is_number and low <= value <= high else None

    bounds = f"{low:g} to {high:,.0f}"
    return Check(convert, bounds, expected.format(bounds))


def decimal(high: int, *, percent: bool = False) -> Check[Decimal]:
    """Accepts an exact number from 0 to `high`, also as text. With `percent`, `25%` is 0.25."""

    def convert(value: Any) -> Decimal | None:
        # A float from TOML prints as the digits that were typed, for all numbers within the limits below.
        typed = stripped(str(value)) if isinstance(value, int | float | str | Decimal) else ""
        match = re.fullmatch(r"\+?((?:\d+(?:_\d+)*\.?\d*|\.\d+)(?:[eE][+-]?\d{1,2})?) ?(%?)", typed, re.ASCII)
        if match is None or (match[2] and not percent):
            return None
        exact = Decimal(match[1])
        exact = exact.scaleb(-2) if match[2] else exact
        return exact if exact <= high and exact == round(exact, DECIMAL_PLACES_MAX) else None

    bounds = f"0 to {high:,}"
    example = "0.25 or 25%" if percent else "2 or 0.25"
    return Check(
        convert, bounds, f"a number from {bounds} with at most {DECIMAL_PLACES_MAX} decimals, such as {example}"
    )


def seconds(low: float, high: float) -> Check[float]:
    """Accepts a number of seconds, or a duration with a unit."""
    return number(low, high, parse=parse_duration, expected="seconds from {}, or a duration such as 30s or 5m")


def days(low: float, high: float) -> Check[float]:
    """Accepts a number of days, or a duration with a unit."""
    parse = functools.partial(parse_duration, unit_s=DAY_S)
    return number(low, high, parse=parse, expected="days from {}, or a duration such as 36h or 7d")


def mebibytes(low: int, high: int) -> Check[int]:
    """Accepts a whole number of MiB, or a size with a unit."""
    in_range = whole(low, high)
    return Check(
        lambda value: in_range(parse_size(value, unit_bytes=MIB) if isinstance(value, str) else value),
        in_range.allowed,
        f"a whole number of MiB from {in_range.allowed}, or a size such as 512Mi or 2GB",
    )
