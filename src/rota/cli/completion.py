"""`rota completion`: prints a completion script for bash, zsh or fish.

The script contains all commands and options, so pressing Tab starts no Python. Each script first finds the command that
has been typed so far, such as `rota jobs list`, and then offers what can follow it.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Any, Final

import click

from rota.cli.commands import subcommands
from rota.cli.parameters import Argument
from rota.formats.vocabulary import label
from rota.io.terminal import write
from rota.queue.job import State

PATH_METAVARS: Final = frozenset({"FILE", "DIR", "PATH", "APP"})
"""The options whose values are completed as file names."""
HELP_CHARS_MAX: Final = 70


class Shell(StrEnum):
    """A shell for which there is a script."""

    BASH = "bash"
    ZSH = "zsh"
    FISH = "fish"


@dataclass(frozen=True, slots=True)
class Node:
    """What can follow one command.

    Attributes:
        path: The command, such as `rota jobs list`.
        words: Its subcommands or the choices of its argument, with their descriptions.
        options: Its options, with their descriptions.
        values: For each option that takes a value other than a file name, the values to offer.
        file_options: The options that take a file name.
    """

    path: str
    words: Mapping[str, str]
    options: Mapping[str, str]
    values: Mapping[str, Sequence[str]]
    file_options: Sequence[str]


@click.pass_context
def completion(
    ctx: click.Context, shell: Annotated[Shell, Argument(help="bash, zsh or fish.", metavar="SHELL")]
) -> None:
    """Print a script that completes commands and options. Save it once, and again after an upgrade.

    \b
    bash: rota completion bash > ~/.rota.bash
          and in ~/.bashrc: source ~/.rota.bash
    zsh:  rota completion zsh > ~/.rota.zsh
          and in ~/.zshrc, after compinit: source ~/.rota.zsh
    fish: rota completion fish > ~/.config/fish/completions/rota.fish
    """
    script = {Shell.BASH: _bash, Shell.ZSH: _zsh, Shell.FISH: _fish}[shell]
    write(script(list(_nodes(ctx.find_root().command, "rota"))))


def _nodes(command: Any, path: str) -> Iterator[Node]:
    visible = {name: one for name, one in subcommands(command).items() if not one.hidden}
    words = {name: _summary(one.get_short_help_str(HELP_CHARS_MAX)) for name, one in visible.items()}
    options, values, file_options = {"--help": "Show the help"}, dict[str, list[str]](), list[str]()
    for param in command.params:
        choices = _choices(path, param.metavar)
        if param.param_type_name == "argument":
            words |= dict.fromkeys(choices, "")
        elif not param.hidden:
            options |= dict.fromkeys([*param.opts, *param.secondary_opts], _summary(param.help or ""))
            if param.metavar in PATH_METAVARS:
                file_options += param.opts
            elif not param.is_flag:
                values |= dict.fromkeys(param.opts, choices)
    yield Node(path, words, options, values, file_options)
    for name, one in visible.items():
        yield from _nodes(one, f"{path} {name}")


def _choices(path: str, metavar: str | None) -> list[str]:
    if metavar == "STATE" and path.startswith("rota jobs "):
        return [label(state) for state in State]
    return [shell.value for shell in Shell] if metavar == "SHELL" else []


def _summary(text: str) -> str:
    sentence = " ".join(text.split()).partition(". ")[0].removesuffix(".")
    return sentence if len(sentence) <= HELP_CHARS_MAX else sentence[: HELP_CHARS_MAX - 3] + "..."


def _sh_lookup(nodes: Sequence[Node], *, described: bool) -> str:
    """Returns the part that bash and zsh share. From `typed`, `previous` and `current`, it sets `offers` or `files`."""

    def offer(words: Mapping[str, str]) -> str:
        entries = (f"{word}:{text}" if described and text else word for word, text in words.items())
        return f"offers=({shlex.join(entries)})"

    lines = [
        "local command=rota word files=",
        "local -a offers",
        'for word in "${typed[@]}"; do',
        '    case "$command $word" in',
        f'        {"|".join(shlex.quote(node.path) for node in nodes[1:])}) command="$command $word" ;;',
        "    esac",
        "done",
        'case "$command,$previous,$current" in',
    ]
    for node in nodes:
        path = shlex.quote(node.path)
        lines += [f"    {path},{option},*) files=1 ;;" for option in node.file_options]
        lines += [f"    {path},{name},*) {offer(dict.fromkeys(words, ''))} ;;" for name, words in node.values.items()]
        lines.append(f"    {path},*,-*) {offer(node.options)} ;;")
        lines.append(f"    {path},*) {offer(node.words) if node.words else 'files=1'} ;;")
    return "\n".join(f"    {line}" for line in [*lines, "esac"])


def _bash(nodes: Sequence[Node]) -> str:
    return f"""\
# Completion of rota for bash.
_rota() {{
    local current=${{COMP_WORDS[COMP_CWORD]}} previous=${{COMP_WORDS[COMP_CWORD-1]}}
    local -a typed=("${{COMP_WORDS[@]:1:COMP_CWORD-1}}")
    # bash splits --state=failed into three words.
    if [[ $current == = ]]; then current=; elif [[ $previous == = ]]; then previous=${{COMP_WORDS[COMP_CWORD-2]}}; fi
{_sh_lookup(nodes, described=False)}
    COMPREPLY=()
    for word in "${{offers[@]}}"; do
        if [[ $word == "$current"* ]]; then COMPREPLY+=("$word"); fi
    done
    [[ $files ]] || compopt +o default 2>/dev/null
    return 0
}}
complete -o default -F _rota rota
"""


def _zsh(nodes: Sequence[Node]) -> str:
    return f"""\
#compdef rota
_rota() {{
    local current=$PREFIX previous=${{words[CURRENT-1]}}
    local -a typed=("${{(@)words[2,CURRENT-1]}}")
    if compset -P 1 '--*='; then previous=${{current%%=*}} current=$PREFIX; fi
{_sh_lookup(nodes, described=True)}
    if [[ -n $files ]]; then _files; else _describe rota offers; fi
}}
# The file is either loaded from $fpath, or sourced.
if [[ $funcstack[1] == _rota ]]; then _rota "$@"; else compdef _rota rota; fi
"""


def _fish(nodes: Sequence[Node]) -> str:
    def quoted(text: str) -> str:
        return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"

    lines = [
        "# Completion of rota for fish.",
        f"set -g __rota_commands {' '.join(quoted(node.path) for node in nodes)}",
        "function __rota_is",
        "    set -l typed rota",
        "    for word in (commandline -opc)[2..]",
        '        contains -- "$typed $word" $__rota_commands; and set typed "$typed $word"',
        "    end",
        '    test "$typed" = "$argv"',
        "end",
        "complete -c rota -e",
    ]
    for node in nodes:
        start = f"complete -c rota -n '__rota_is {node.path}'"
        lines += [f"{start} -f -a {word} -d {quoted(text)}" for word, text in node.words.items()]
        for option, text in node.options.items():
            name = f"-l {option[2:]}" if option.startswith("--") else f"-s {option[1:]}"
            value = " -r -F" if option in node.file_options else ""
            if option in node.values:
                value = f" -x -a {quoted(' '.join(node.values[option]))}"
            lines.append(f"{start} {name}{value} -d {quoted(text)}")
    return "\n".join(lines) + "\n"
