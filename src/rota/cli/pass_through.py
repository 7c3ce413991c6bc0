"""Separates the options of a command such as `rota exec` from the words that it passes on to another program."""

from collections.abc import Mapping, Sequence
from typing import Final

END_OF_OPTIONS: Final = "--"


def options_first(words: Sequence[str], takes_value: Mapping[str, bool]) -> list[str]:
    """Reorders a command line as the command's own options, `--`, and then the program with its arguments.

    Args:
        words: The words after the name of the command.
        takes_value: For each of the command's options, whether the next word is its value.
    """
    options: list[str] = []
    arguments: list[str] = []
    rest = iter(words)
    for word in rest:
        if word == END_OF_OPTIONS:
            arguments += rest
        elif takes_value.get(word):
            if (value := next(rest, None)) is None:
                return [*options, word]  # The parser reports the missing value.
            options += [word, value]
        elif _is_own_option(word, takes_value) or (not arguments and word.startswith("-") and word != "-"):
            options.append(word)
        else:
            arguments.append(word)
    return [*options, END_OF_OPTIONS, *arguments]


def _is_own_option(word: str, takes_value: Mapping[str, bool]) -> bool:
    """Returns whether the word is one of the options, alone or in the form `--name=value`."""
    return word in takes_value or (word.startswith("--") and takes_value.get(word.partition("=")[0], False))
