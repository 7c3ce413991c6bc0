"""Decisions are written plainly, and each pure module that makes one has a unit test file."""

import ast
from pathlib import Path

import pytest

from tests.pages import ROOT, SOURCE, name_of
from tests.tidy.files import assert_none, files
from tests.tidy.test_tree import MODULES, is_pure, tree_of

pytestmark = pytest.mark.ci

TESTED_ELSEWHERE = (SOURCE / "queue/memory", SOURCE / "__main__.py")
"""The in-memory store runs the tests of `tests/conformance`."""


def is_branch(node: ast.AST) -> bool:
    if isinstance(node, ast.comprehension):
        return bool(node.ifs)
    return isinstance(node, ast.If | ast.IfExp | ast.Match | ast.BoolOp)


def needs_unit_tests(path: Path) -> bool:
    if not is_pure(path) or any(path.is_relative_to(other) for other in TESTED_ELSEWHERE):
        return False
    return any(is_branch(node) for node in ast.walk(tree_of(path)))


def test_each_pure_module_with_a_branch_has_a_unit_test_file() -> None:
    offenders = []
    for module in files(MODULES, where=needs_unit_tests):
        test = ROOT / "tests/unit" / module.parent.relative_to(SOURCE) / f"test_{module.name}"
        if not test.exists():
            offenders.append(name_of(test))
    assert_none("Missing test files", offenders)


def test_no_conditional_expression_contains_another() -> None:
    offenders = [
        f"{name_of(path)}:{outer.lineno}"
        for path in files(MODULES, "bench/**/*.py", "tools/**/*.py")
        for outer in ast.walk(tree_of(path))
        if isinstance(outer, ast.IfExp) and sum(isinstance(node, ast.IfExp) for node in ast.walk(outer)) > 1
    ]
    assert_none("Use if statements or named values", offenders)
