"""The help of the commands, including on narrow terminals."""

import re
from collections.abc import Iterator
from typing import Any

import pytest
from click.testing import CliRunner

from rota.cli.commands import subcommands
from rota.cli.main import app


def groups(command: Any, *words: str) -> Iterator[tuple[str, ...]]:
    """Yields the argument path of this command group and of every group below it."""
    if below := subcommands(command):
        yield words
        for name, one in below.items():
            yield from groups(one, *words, name)


def commands(command: Any, *words: str) -> Iterator[tuple[str, Any]]:
    """Yields the argument path and the object of every command that is not a group."""
    if not (below := subcommands(command)):
        yield " ".join(words), command
    for name, one in below.items():
        yield from commands(one, *words, name)


GROUPS = list(groups(app))
COMMANDS = dict(commands(app))
WITHOUT_JSON = {
    "worker", "dev", "console", "execserver", "gateway", "runner run",  # they run until a signal stops them, and log
    "exec",  # it prints the output of the command that it runs
    "runner pause", "runner resume",  # they report nothing but success
    "completion",  # it prints a shell script
    "migrate grants",  # it prints SQL
    "runner check-argv",  # it always prints JSON lines
    "demo media", "demo runners", "demo console", "demo workspace", "demo pipeline",  # only people read their output
}  # fmt: skip


def test_the_command_groups_are_discovered() -> None:
    assert {(), ("runner",), ("jobs",), ("demo",)} <= set(GROUPS)


@pytest.mark.parametrize("width", [40, 60, 80])
@pytest.mark.parametrize("words", GROUPS, ids=lambda words: " ".join(words) or "rota")
def test_no_sentence_in_a_list_of_commands_is_cut(words: tuple[str, ...], width: int) -> None:
    env = {"COLUMNS": str(width)}
    result = CliRunner().invoke(app, [*words, "--help"], prog_name="rota", terminal_width=width, env=env)
    _, found, listed = result.output.partition("Commands:" if "Commands:" in result.output else "Options:")
    assert found, result.output
    assert [line for line in listed.splitlines() if line.rstrip(" │").endswith(("...", "…"))] == []


def test_the_help_lists_every_visible_command_once_and_the_everyday_ones_first() -> None:
    listed = re.findall(r"(?m)^  ([a-z]+)  ", CliRunner().invoke(app, ["--help"]).output)
    assert listed[:4] == ["migrate", "worker", "dev", "jobs"]
    assert sorted(listed) == sorted(name for name, one in subcommands(app).items() if not one.hidden)


def test_the_help_uses_one_word_for_each_thing() -> None:
    for words, one in COMMANDS.items():
        options = [(option.metavar, option.help) for option in one.params if not getattr(option, "hidden", False)]
        assert not re.findall(r"(?i)\b(?:kinds?|handlers?|leased|periodic)\b", f"{one.help} {options}"), words


def test_every_command_that_reports_something_has_a_json_option() -> None:
    with_json = {words for words, one in COMMANDS.items() if any("--json" in option.opts for option in one.params)}
    assert with_json == set(COMMANDS) - WITHOUT_JSON


@pytest.mark.parametrize("words", COMMANDS)
def test_every_option_that_takes_a_value_has_a_metavar(words: str) -> None:
    for option in COMMANDS[words].params:
        if not (getattr(option, "hidden", False) or getattr(option, "is_flag", False)):
            assert option.metavar, option.name
