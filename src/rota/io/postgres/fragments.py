"""Resolves the names in SQL text: the fragments that statements share, and parameters.

`fragments.sql` defines the fragments and describes their syntax. A parameter is written as `$name`.
"""

import re
from pathlib import Path
from typing import Final

from rota.model.stored_options import COLUMNS

_FILES: Final = ("fragments.sql", "claim_fragments.sql")
_SOURCE: Final = "".join(Path(__file__).with_name(name).read_text("utf-8") for name in _FILES)
_FRAGMENTS: Final[dict[str, tuple[list[str], str]]] = {
    name: (re.findall(r"\w+", parameters), body.strip())
    for name, parameters, body in re.findall(r"^:(\w+)(.*) =\n((?: .*\n)+)", _SOURCE, flags=re.MULTILINE)
}
_COLUMN_LISTS: Final = {
    "each_kept": [column.name for column, option in COLUMNS.items() if option.retry == "kept"],
    "each_public": [column.name for column in COLUMNS if column.listed == "all"],
    "each_private": [column.name for column in COLUMNS if column.listed == "owner"],
}
_ARGUMENTS: Final = r"(?:[^()]|\((?:[^()]|\(\))*\))*"
"""Text with one level of calls, as in `coalesce($1, now())`."""
_USE: Final = re.compile(rf"(?<![:\w]):({'|'.join([*_COLUMN_LISTS, *_FRAGMENTS])})\b(?:\(({_ARGUMENTS})\))?")
_TOKEN: Final = re.compile(r"(--.*|'[^']*'|\$[a-z]\w*)")
"""A named parameter, or a comment or a string, which may contain something like one."""


def expand(statement: str) -> str:
    """Returns a statement with each fragment replaced by its text."""

    def text_of(use: re.Match[str]) -> str:
        name, arguments = use.groups("")
        if name in _COLUMN_LISTS:
            return ", ".join(arguments.format(name=column) for column in _COLUMN_LISTS[name])
        parameters, body = _FRAGMENTS[name]
        values = arguments.split(", ", len(parameters) - 1) if arguments else []
        for parameter, value in zip(parameters, values, strict=True):
            body = body.replace(f"{{{parameter}}}", value)
        return _USE.sub(text_of, body)

    return _USE.sub(text_of, statement)


def number_parameters(statement: str) -> tuple[str, tuple[str, ...]]:
    """Returns a statement with PostgreSQL's `$1`, `$2` and so on for its named parameters, and their names in order."""
    pieces = _TOKEN.split(statement)
    parameters = dict.fromkeys([token for token in pieces[1::2] if token.startswith("$")])
    numbers = {parameter: f"${number}" for number, parameter in enumerate(parameters, 1)}
    text = "".join([numbers.get(piece, piece) for piece in pieces])
    return text, tuple([parameter.removeprefix("$") for parameter in parameters])
