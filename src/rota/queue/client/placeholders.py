"""Rewrites the placeholders of a statement for each database driver. The results are cached.

The .sql files use PostgreSQL's numbered parameters ($1, $2), as asyncpg does. psycopg, psycopg2 and Django use named
ones (%(p1)s) and treat every % as special, even inside quotes. Comments are removed, because they mention $1 too.

PostgreSQL gives a parameter one type, so `$1::text[]` once is enough. psycopg2 and Django insert a literal at each use,
so the named style repeats that cast wherever the parameter has none.

JSON is always sent as text and parsed by PostgreSQL. The caller's asyncpg connection may have its own jsonb codec,
usually `json.dumps`, which would otherwise store Rota's JSON text as a single JSON string.
"""

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Final

STATEMENTS_MAX: Final = 128
"""The cache size for each style. A program needs a few dozen entries at most for each schema that it uses."""

_TOKEN: Final = re.compile(
    r"""
      (?P<comment> --[^\n]* | /\*.*?\*/ )
    | (?P<quoted> '(?:[^']|'')*' | "(?:[^"]|"")*" )
    | (?P<json> CAST\( \$(?P<json_number>\d+) \s AS \s jsonb\) )
    | \$ (?P<number>\d+) (?= :: (?P<type> (?:double\ precision | \w+) (?:\[\])? ) | )
    | (?P<percent> % )
    """,
    re.VERBOSE | re.DOTALL,
)


@lru_cache(maxsize=STATEMENTS_MAX)
def numbered(text: str) -> str:
    """Returns the statement with $1, $2 and so on, for asyncpg and psycopg's raw cursors."""
    return _TOKEN.sub(lambda token: _rewrite(token, "${}", "%", {}), text).strip()


@lru_cache(maxsize=STATEMENTS_MAX)
def named(text: str) -> str:
    """Returns the statement with %(p1)s, %(p2)s and so on, for psycopg, psycopg2 and Django. Any other % is doubled."""
    types: dict[str, str] = {}
    for token in _TOKEN.finditer(text):
        if token["type"]:
            types.setdefault(token["number"], token["type"])
    return _TOKEN.sub(lambda token: _rewrite(token, "%(p{})s", "%%", types), text).strip()


def by_name(args: Sequence[Any]) -> dict[str, Any]:
    """Returns the parameters for a statement from `named`, under the keys p1, p2 and so on."""
    return {f"p{number}": _of_one_type(value) for number, value in enumerate(args, 1)}


def _rewrite(token: re.Match[str], placeholder: str, percent: str, types: Mapping[str, str]) -> str:
    if token["comment"]:
        return " "  # A comment separates tokens, like a space.
    if token["quoted"]:
        return token["quoted"].replace("%", percent)
    if token["percent"]:
        return percent
    if token["json"]:
        return f"CAST(CAST({placeholder.format(token['json_number'])} AS text) AS jsonb)"
    number = token["number"]
    if number in types and not token["type"]:
        return f"({placeholder.format(number)}::{types[number]})"
    return placeholder.format(number)


def _of_one_type(value: Any) -> Any:
    """Converts a list that mixes int and float, such as seconds of 5 and 0.5, to floats. psycopg rejects the mix."""
    if isinstance(value, list) and {int, float} <= set(map(type, value)):
        return [None if item is None else float(item) for item in value]
    return value
