"""A message names the `rota` command through `formats/hints.py`, so that it can say `manage.py rota`."""

import ast
import re

import pytest

from tests.tidy.files import assert_none, files
from tests.tidy.test_tree import MODULES, name_of, tree_of

pytestmark = pytest.mark.ci

# Help is rewritten when it is loaded, and an application is a connection's name.
NOT_MESSAGES = {"help", "epilog", "application"}
COMMANDS = "migrate|jobs|schedules|errors|doctor|pause|resume|limit|keys|accounts|webhooks|objects|slots|worker --"
HINT = re.compile(rf"(?<![\w./-])rota ({COMMANDS})\b")
# The path of a completion, the reference of the settings, a metric's description, and commands with their own DSN.
EXEMPT = re.compile(r"cli/completion.py|settings/fields.py|monitor/io/metrics.py|demo/|celery/(settings|old_broker).py")


def nodes_of(node, *, without):
    yield node
    for child in ast.iter_child_nodes(node):
        if not without(child):
            yield from nodes_of(child, without=without)


def is_documentation(node):
    if isinstance(node, ast.keyword):
        return node.arg in NOT_MESSAGES
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def test_no_hint_spells_out_the_command():
    offenders = [
        f"{name_of(path)}:{node.lineno}"
        for path in files(MODULES, where=lambda path: not EXEMPT.search(name_of(path)))
        for node in nodes_of(tree_of(path), without=is_documentation)
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and HINT.search(node.value)
    ]
    assert_none('Write f"{ROTA} jobs ..." with ROTA from rota.formats.hints', offenders)


def test_no_hint_is_formatted_at_import():
    def is_function(node):
        return isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)

    offenders = [
        f"{name_of(path)}:{node.lineno}"
        for path in files(MODULES)
        for node in nodes_of(tree_of(path), without=is_function)
        if isinstance(node, ast.FormattedValue) and getattr(node.value, "id", None) == "ROTA"
    ]
    assert_none("The command's name is not known yet. Return the text from a function", offenders)
