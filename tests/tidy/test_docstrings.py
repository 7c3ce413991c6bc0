"""Docstring sections, which the reference renders as loose text if their indentation is wrong."""

import ast
import re

import pytest

from tests.tidy.files import assert_none, files

pytestmark = pytest.mark.ci

SECTION = re.compile(r"(Args|Attributes|Raises|Returns|Yields):")


def is_broken(docstring):
    for paragraph in docstring.split("\n\n"):
        first, *rest = paragraph.splitlines() or [""]
        if any(SECTION.fullmatch(line.strip()) for line in rest):
            return True
        if SECTION.match(first.strip()):
            if not SECTION.fullmatch(first) or not rest or not re.match(r" {4}\S", rest[0]):
                return True
            if not all(re.match(r"( {4})+[^ |]", line) for line in rest):
                return True
            if first == "Raises:" and not all(re.match(r" {8}| {4}[\w., ]+: ", line) for line in rest):
                return True
    return False


def test_sections_are_indented():
    offenders = [
        f"{path}:{node.lineno}"
        for path in files("src/**/*.py")
        for node in ast.walk(ast.parse(path.read_bytes()))
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef)
        and is_broken(ast.get_docstring(node) or "")
    ]
    assert_none("Docstrings with a broken section", offenders)
