r"""Parses filter graphs the way libavfilter does, and writes them in a canonical form.

Quotes and backslashes are removed twice: once for the graph, and once for each filter's arguments. Either level can
disguise the name of a filter or option (`mo\vie`, `te\xtfile`), so validation happens only after both. The output
escapes every special character and does not rely on quotes. It parses back to the same graph, so compiling is
idempotent.
"""

import re
from dataclasses import dataclass

from rota.errors import ArgvNotAllowed
from rota.runners.argv.syntax.tokens import WHITESPACE, Cursor, escape, read_token

GRAPH_CHARACTERS_MAX = 128 * 1024
FILTERS_MAX = 2000

_SCALER_FLAGS = re.compile(r"sws_flags=([\w+:=.\-]*);")
_LABEL = re.compile(r"[^\[\]\\',;=\x00-\x1f\x7f]+")
_KEY = re.compile(rf"[{WHITESPACE}]*([A-Za-z0-9_./-]*)[{WHITESPACE}]*=")
_NAME = re.compile(r"\w+", re.ASCII)
_INSTANCE = re.compile(r"[\w.-]*")


@dataclass(frozen=True, slots=True)
class Option:
    """One option of a filter. `key` is `None` for a positional option."""

    key: str | None
    value: str

    @property
    def written(self) -> str:
        """The option as text, with one level of escaping."""
        # Escape `=` in a positional value, so that it does not look like `key=value`. Quote an empty value, which would
        # otherwise disappear at the end of the list.
        if self.key is None:
            return escape(self.value, ":=") or "''"
        return f"{self.key}={escape(self.value, ':')}"


@dataclass(frozen=True, slots=True)
class Filter:
    """One filter of a graph, with its input and output labels."""

    inputs: tuple[str, ...]
    name: str
    instance: str | None
    options: tuple[Option, ...]
    outputs: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Graph:
    """A parsed filter graph: chains of filters."""

    scaler_flags: str | None
    chains: tuple[tuple[Filter, ...], ...]


def parse(text: str, *, argument: str) -> Graph:
    """Parses a filter graph and removes all quoting and escaping.

    Args:
        text: The graph as it appears on the command line.
        argument: The option, for error messages.

    Raises:
        ArgvNotAllowed: The graph is malformed or too large.
    """
    if len(text) > GRAPH_CHARACTERS_MAX:
        raise ArgvNotAllowed(argument, f"the graph is longer than {GRAPH_CHARACTERS_MAX} characters")
    cursor = Cursor(text)
    cursor.skip_blanks()
    flags = _SCALER_FLAGS.match(text, cursor.at)
    if flags:
        cursor.at = flags.end()
    chains: list[tuple[Filter, ...]] = []
    chain: list[Filter] = []
    count = 0
    while True:
        chain.append(_filter(cursor, argument))
        count += 1
        if count > FILTERS_MAX:
            raise ArgvNotAllowed(argument, f"the graph has more than {FILTERS_MAX} filters")
        separator = cursor.next
        cursor.at += 1
        if separator in {"", ";"}:
            chains.append(tuple(chain))
            chain = []
        if separator == "":
            return Graph(scaler_flags=flags[1] if flags else None, chains=tuple(chains))
        if separator not in {",", ";"}:
            raise ArgvNotAllowed(argument, f"the graph does not parse at {text[cursor.at - 1 : cursor.at + 20]!r}")
        cursor.skip_blanks()
        if separator == ";" and not cursor.next:
            return Graph(scaler_flags=flags[1] if flags else None, chains=tuple(chains))


def emit(graph: Graph) -> str:
    """Returns the canonical text of a graph, which `parse` converts back to the same graph."""
    head = "" if graph.scaler_flags is None else f"sws_flags={graph.scaler_flags};"
    return head + ";".join(",".join(_emit_filter(node) for node in chain) for chain in graph.chains)


def parse_options(text: str) -> tuple[Option, ...]:
    """Parses a filter's arguments, after the graph's level of escaping has been removed."""
    cursor = Cursor(text)
    found: list[Option] = []
    while cursor.next:
        key = _KEY.match(text, cursor.at)
        if key:
            cursor.at = key.end()
        found.append(Option(key[1] if key else None, read_token(cursor, ":")))
        cursor.at += 1
    return tuple(found)


def _filter(cursor: Cursor, argument: str) -> Filter:
    inputs = _labels(cursor, argument)
    name, at, instance = read_token(cursor, "=,;[").partition("@")
    if not _NAME.fullmatch(name):
        raise ArgvNotAllowed(argument, f"the graph has a filter with a missing or invalid name: {name[:40]!r}")
    if not _INSTANCE.fullmatch(instance):
        raise ArgvNotAllowed(
            argument, f"invalid instance name {instance!r}: use only letters, digits, '_', '.' and '-'"
        )
    options: tuple[Option, ...] = ()
    if cursor.next == "=":
        cursor.at += 1
        options = parse_options(read_token(cursor, "[],;"))
    outputs = _labels(cursor, argument)
    return Filter(inputs=inputs, name=name, instance=instance if at else None, options=options, outputs=outputs)


def _labels(cursor: Cursor, argument: str) -> tuple[str, ...]:
    found: list[str] = []
    cursor.skip_blanks()
    while cursor.next == "[":
        cursor.at += 1
        label = read_token(cursor, "]")
        if cursor.next != "]" or not _LABEL.fullmatch(label) or label != label.strip():
            raise ArgvNotAllowed(argument, f"the graph has an invalid label: {label[:40]!r}")
        cursor.at += 1
        cursor.skip_blanks()
        found.append(label)
    return tuple(found)


def _emit_filter(node: Filter) -> str:
    name = node.name if node.instance is None else f"{node.name}@{node.instance}"
    options = ":".join(option.written for option in node.options)
    inside = "=" + escape(options, "[],;\n") if node.options else ""
    labels = ("".join(f"[{label}]" for label in side) for side in (node.inputs, node.outputs))
    before, after = labels
    return before + name + inside + after
