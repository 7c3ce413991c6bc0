"""Command templates with typed placeholders: they validate a caller's arguments and build the argv. Pure.

A command is a list of words. `{name}` in a word is a placeholder, `{scratch}` is the command's working directory, and
`{*}` as a whole word expands to the caller's list. No shell is involved. A value that does not match its declared type
is refused, so a caller cannot pass an option or name a file that the service did not declare.
"""

import posixpath
import re
import string
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Final, Literal

from rota.errors import ArgumentsError

REST: Final = "*"
"""The name of the placeholder that passes a list of arguments through."""
SCRATCH: Final = "scratch"
"""The name of the placeholder for the command's working directory."""
SLOT: Final = "slot"
"""The name of the placeholder for the number of the command's slot, unless the service has an argument of that name."""
ARGUMENT_BYTES_MAX: Final = 32 * 1024
"""The size limit for one argument or variable. Linux allows 128 KiB."""
ARGUMENTS_BYTES_MAX: Final = 96 * 1024
"""The size limit for all arguments, or all variables, of one command. It is well below any system's limit."""
ARGUMENTS_MAX: Final = 1000
"""The limit on the number of arguments of one command."""
TEXT_LENGTH_MAX: Final = 1000
"""The default length limit of a `text` or `path`, in characters."""
NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")
OPTION: Final = re.compile(r"--?[A-Za-z0-9][A-Za-z0-9_:.-]{0,63}")
_WORD: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.+-]{0,199}")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_BOUNDS: Final = re.compile(r"(-?\d+(?:\.\d+)?)?\.\.(-?\d+(?:\.\d+)?)?")

KINDS: Final = "int, number, word, choice, text, path, argument"

Kind = Literal["int", "number", "word", "choice", "text", "path", "argument"]
Value = str | int | float | bool
Arguments = Mapping[str, Value] | Sequence[Value]


@dataclass(frozen=True, slots=True)
class ArgumentType:
    """The declared type of one argument.

    Attributes:
        kind: One of `int` or `number`, with optional bounds; `word` (letters, digits and `_.+-`, not starting with a
            dash or dot); `choice` (one of the listed words); `text` (no slashes or control characters); `path` (a
            relative path below `folder`); or `argument` (anything, including options and paths).
        low: The lower bound of a number.
        high: The upper bound of a number, or the length limit of a text.
        choices: The values allowed for a `choice`.
        folder: The base directory of a `path`.
        default: The value if the caller gives none; `None` makes the argument required.
    """

    kind: Kind
    low: float | None = None
    high: float | None = None
    choices: tuple[str, ...] = ()
    folder: str | None = None
    default: str | None = None

    def text(self, value: Value) -> str:
        """Validates a value and returns its text for the command line.

        Raises:
            ArgumentsError: The value is invalid. The message states what is allowed.
        """
        text = _as_text(value)
        if "\0" in text or len(text.encode("utf-8", "replace")) > ARGUMENT_BYTES_MAX:
            raise ArgumentsError(f"expected text without NUL of at most {ARGUMENT_BYTES_MAX:,} bytes")
        match self.kind:
            case "int" | "number":
                return self._number(text)
            case "word":
                return _require(
                    text, _WORD.fullmatch(text), "expected letters, digits and _.+-, not beginning with a dash"
                )
            case "choice":
                return _require(text, text in self.choices, f"expected one of {', '.join(self.choices)}")
            case "text":
                return self._free_text(text)
            case "path":
                return self._path(text)
            case "argument":
                return text

    def _number(self, text: str) -> str:
        pattern = r"[+-]?\d{1,18}" if self.kind == "int" else r"[+-]?(\d{1,18}(\.\d{0,18})?|\.\d{1,18})"
        valid = re.fullmatch(pattern, text, re.ASCII) is not None
        if valid and self.low is not None:
            valid = float(text) >= self.low
        if valid and self.high is not None:
            valid = float(text) <= self.high
        noun = "a whole number" if self.kind == "int" else "a number"
        low, high = ("" if bound is None else f"{bound:.15g}" for bound in (self.low, self.high))
        return _require(text, valid, f"expected {noun}" + (f" in {low}..{high}" if low or high else ""))

    def _free_text(self, text: str) -> str:
        length_max = int(self.high) if self.high is not None else TEXT_LENGTH_MAX
        valid = len(text) <= length_max and "/" not in text and not _CONTROL.search(text)
        return _require(
            text, valid, f"expected at most {length_max:,} characters without slashes and control characters"
        )

    def _path(self, text: str) -> str:
        assert self.folder is not None, "a path type always has a folder"
        valid = (
            0 < len(text) <= TEXT_LENGTH_MAX
            and not text.startswith("/")
            and ".." not in text.split("/")
            and not _CONTROL.search(text)
        )
        _require(text, valid, f"expected a relative path below {self.folder}, without ..")
        return posixpath.normpath(posixpath.join(self.folder, text))


def argument_type(declared: object) -> ArgumentType:
    """Parses a declaration such as `int 144..2160 = 720`, `choice fast|slow`, `text ..200` or `path /srv/media`.

    Raises:
        ValueError: The declaration is invalid.
    """
    if not isinstance(declared, str):
        raise ValueError("expected a string such as 'int 1..10'")
    kind, _, rest = declared.strip().partition(" ")
    rest, equals, default = rest.partition("=") if kind != "path" else (rest, "", "")
    detail = rest.strip()
    found = _of_kind(kind, detail)
    if not equals:
        return found
    try:
        checked = found.text(default.strip())
    except ArgumentsError as error:
        raise ValueError(f"its default is invalid: {error}") from None
    return ArgumentType(found.kind, found.low, found.high, found.choices, found.folder, checked)


def _of_kind(kind: str, detail: str) -> ArgumentType:
    match kind:
        case "int" | "number" | "text":
            bounds = _BOUNDS.fullmatch(detail or "..")
            if bounds is None:
                raise ValueError(f"'{detail}' is not a range: write it as '{kind} 1..10', '{kind} ..10' or '{kind}'")
            low, high = (float(bound) if bound else None for bound in bounds.groups())
            if low is not None and high is not None and low > high:
                raise ValueError(f"the range '{detail}' is empty")
            return ArgumentType(kind, low, high)
        case "choice":
            choices = tuple(choice.strip() for choice in detail.split("|"))
            if not all(choices):
                raise ValueError("list what may be chosen, as 'choice fast|slow'")
            return ArgumentType(kind, choices=choices)
        case "path":
            if not detail.startswith("/"):
                raise ValueError("name the folder of the files by its absolute path, as 'path /srv/media'")
            return ArgumentType(kind, folder=posixpath.normpath(detail))
        case "word" | "argument":
            if detail:
                raise ValueError(f"'{kind}' takes nothing after it, so '{detail}' is wrong")
            return ArgumentType("word" if kind == "word" else "argument")
        case _:
            raise ValueError(f"'{kind}' is not an argument type: use one of {KINDS}")


@dataclass(frozen=True, slots=True)
class Piece:
    """A part of a word: literal text, optionally followed by a placeholder."""

    literal: str
    placeholder: str | None = None


Word = tuple[Piece, ...]


def parse_word(text: object) -> Word:
    """Parses one word of a command. `{{` and `}}` are literal braces.

    Raises:
        ValueError: The word is not a string, or its placeholders are malformed.
    """
    if not isinstance(text, str) or "\0" in text:
        raise ValueError("expected text without NUL")
    try:
        parts = list(string.Formatter().parse(text))
    except ValueError as error:
        raise ValueError(f"'{text}' cannot be read ({error}): write {{{{ and }}}} for braces") from None
    for _, placeholder, detail, conversion in parts:
        if placeholder is not None and (
            detail or conversion or not (placeholder == REST or NAME.fullmatch(placeholder))
        ):
            raise ValueError(f"'{text}' has an invalid placeholder: write {{name}}, or {{{{ and }}}} for braces")
    return tuple(Piece(literal, placeholder) for literal, placeholder, _, _ in parts) or (Piece(""),)


@dataclass(frozen=True, slots=True)
class Filled:
    """A command line. `paths` pairs each path argument with the folder that must contain it."""

    argv: tuple[str, ...]
    paths: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class Template:
    """A service's command and the types of its placeholders.

    Attributes:
        words: The program and its arguments.
        types: The type of each placeholder, in the order in which positional arguments fill them.
        options: The options that a caller may pass in `{*}`, each with the type of its value, or `None` for a flag.
    """

    words: tuple[Word, ...]
    types: Mapping[str, ArgumentType]
    options: Mapping[str, ArgumentType | None] = field(default_factory=dict)

    def fill(self, given: Arguments, *, scratch: str, slot: int = 0) -> Filled:
        """Returns the command line for the given arguments.

        Args:
            given: The arguments, by name or as a list. If the command has `{*}`, a list is passed through. Otherwise it
                is parsed as `--name value`, `--name=value`, and positional arguments in declaration order.
            scratch: The command's working directory.
            slot: The number of its slot.

        Raises:
            ArgumentsError: An argument is missing, unknown or invalid.
        """
        named, rest = self._split(given)
        values = {SCRATCH: scratch, SLOT: str(slot)} | self._values(named)
        argv: list[str] = []
        paths = [(values[name], kind.folder) for name, kind in self.types.items() if kind.folder and name != REST]
        options_ended = False
        for word in self.words:
            if word == (Piece("", REST),):
                argv += self._rest(rest, paths)
                continue
            text = fill_word(word, values)
            first = word[0]
            if not options_ended and first.literal == "" and first.placeholder in self.types and text.startswith("-"):
                self._refuse_option(first.placeholder, text)
            options_ended = options_ended or text == "--"
            argv.append(text)
        if sum(len(text.encode()) + 1 for text in argv) > ARGUMENTS_BYTES_MAX:
            raise ArgumentsError(
                f"The arguments are over {ARGUMENTS_BYTES_MAX:,} bytes: send large data through stdin."
            )
        return Filled(tuple(argv), tuple(paths))

    def leading_placeholders(self) -> list[str]:
        """Returns the placeholders that begin a word before `--`, where the program could take them for options."""
        words = takewhile(lambda word: word != (Piece("--"),), self.words)
        return [word[0].placeholder for word in words if word[0].placeholder and not word[0].literal]

    def _rest(self, given: Sequence[Value], paths: list[tuple[str, str]]) -> list[str]:
        """Returns the words for `{*}`, and adds their path arguments to `paths`."""

        def checked(label: str, declared: ArgumentType, value: Value) -> str:
            text = _checked(label, declared, value)
            if self.options and declared.kind == "text" and text.startswith("-"):
                raise ArgumentsError(f"The {label} is invalid: '{text[:20]}' begins with a dash.")
            if declared.folder is not None:
                paths.append((text, declared.folder))
            return text

        argv: list[str] = []
        words = enumerate(given, 1)
        for number, word in words:
            option, equals, attached = str(word).partition("=")
            if option not in self.options:
                if REST not in self.types:
                    allowed = ", ".join(self.options)
                    raise ArgumentsError(f"The service has no option {str(word)[:80]!r}: it allows {allowed}.")
                argv.append(checked(f"argument {number}", self.types[REST], word))
            elif (declared := self.options[option]) is None:
                if equals:
                    raise ArgumentsError(f"The option {option} takes no value.")
                argv.append(option)
            elif equals:
                text = checked(f"value of {option}", declared, attached)
                # Programs that have long options with a single dash rarely accept an attached value.
                argv += [f"{option}={text}"] if option.startswith("--") else [option, text]
            elif (following := next(words, None)) is None:
                raise ArgumentsError(f"The option {option} has no value.")
            else:
                argv += [option, checked(f"value of {option}", declared, following[1])]
        return argv

    def _split(self, given: Arguments) -> tuple[dict[str, Value], list[Value]]:
        if isinstance(given, Mapping):
            return dict(given), []
        if len(given) > ARGUMENTS_MAX:
            raise ArgumentsError(f"There are {len(given):,} arguments: at most {ARGUMENTS_MAX:,} are allowed.")
        if REST in self.types or self.options:
            return {}, list(given)
        return _parse_list(list(given), list(self.types)), []

    def _values(self, named: Mapping[str, Value]) -> dict[str, str]:
        for name in named:
            if name not in self.types or name == REST:
                known = "pass its options as a list" if self.options else ", ".join(self.types) or "it takes none"
                raise ArgumentsError(f"The service has no argument '{name[:80]}': {known}.")
        values: dict[str, str] = {}
        for name, declared in self.types.items():
            if name in named:
                values[name] = _checked(f"argument '{name}'", declared, named[name])
            elif declared.default is not None:
                values[name] = declared.default
            elif name != REST:
                raise ArgumentsError(f"The argument '{name}' is missing: the service has no default for it.")
        return values

    def _refuse_option(self, name: str | None, text: str) -> None:
        # The program would parse text that starts with a dash as an option, which the service did not declare.
        if name is not None and self.types[name].kind == "text":
            raise ArgumentsError(f"The argument '{name}' is invalid: '{text[:20]}' begins with a dash.")


def fill_word(word: Word, values: Mapping[str, str]) -> str:
    """Returns a word with its placeholders filled in."""
    return "".join(
        piece.literal + (values[piece.placeholder] if piece.placeholder is not None else "") for piece in word
    )


def _checked(label: str, declared: ArgumentType, value: Value) -> str:
    try:
        return declared.text(value)
    except ArgumentsError as error:
        raise ArgumentsError(f"The {label} is invalid: {error}.") from None


def _parse_list(given: list[Value], names: list[str]) -> dict[str, Value]:
    named: dict[str, Value] = {}
    positional: list[Value] = []
    words = iter(given)
    for word in words:
        option = (
            re.fullmatch(r"--([A-Za-z_][A-Za-z0-9_-]*)(?:=(.*))?", word, re.DOTALL) if isinstance(word, str) else None
        )
        if option is None:
            positional.append(word)
            continue
        name = option[1].replace("-", "_")
        value = option[2] if option[2] is not None else next(words, None)
        if value is None:
            raise ArgumentsError(f"The argument --{option[1][:80]} has no value.")
        named[name] = value
    free = [name for name in names if name not in named]
    if len(positional) > len(free):
        takes = ", ".join(names) or "none"
        raise ArgumentsError(f"There are {len(given)} arguments, more than the service takes ({takes}).")
    return named | dict(zip(free, positional, strict=False))


def _as_text(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str | int | float):
        return str(value)
    raise ArgumentsError("expected text or a number")


def _require(text: str, valid: object, allowed: str) -> str:
    if not valid:
        raise ArgumentsError(f"{allowed}, not {text[:40]!r}")
    return text
