"""Python evaluates annotations after the class body, so a member such as `list` hides the type of that name."""

import ast

import pytest

from tests.tidy.files import assert_none, files

pytestmark = pytest.mark.ci


def hidden_names(cls):
    members, annotations = set(), []
    for statement in cls.body:
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
            members.add(statement.name)
            annotations += [node.annotation for node in ast.walk(statement.args) if isinstance(node, ast.arg)]
            annotations.append(statement.returns)
        elif isinstance(statement, ast.AnnAssign):
            members.add(statement.target.id)
            annotations.append(statement.annotation)
    used = (node for annotation in filter(None, annotations) for node in ast.walk(annotation))
    return [node for node in used if isinstance(node, ast.Name) and node.id in members]


def test_no_member_hides_a_name_in_an_annotation():
    offenders = [
        f"{path}:{name.lineno}: {name.id}"
        for path in files("src/**/*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.ClassDef)
        for name in hidden_names(node)
    ]
    assert_none("Qualify these names, as in builtins.list", offenders)
