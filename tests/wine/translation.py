"""Translates Rota's source for Python 3.14, the newest Windows build that CI can install.

It replaces lazy imports and unpacking in comprehensions. `backports.py` is the other half, which runs in that Python.
"""

import ast
import copy
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from tests.pages import ROOT

MAYBE_NEW_SYNTAX = re.compile(r"\blazy\s+(?:import|from)\b|[\[({](?:\s|#.*+)*+\*")
"""A lazy import, or a star after an opening bracket. Most modules have neither, and need not be parsed."""


def write_translation(folder: Path) -> None:
    """Creates a folder for `PYTHONPATH` from which Python 3.14 can import this checkout's Rota."""
    shutil.copytree(ROOT / "src", folder, ignore=shutil.ignore_patterns("__pycache__"))
    for path in folder.rglob("*.py"):
        original = ROOT / "src" / path.relative_to(folder)
        path.write_text(translated(path.read_text(), str(original)))
    shutil.copy(Path(__file__).with_name("backports.py"), folder / "sitecustomize.py")


def translated(source: str, filename: str) -> str:
    """Returns a module for Python 3.14. Its tracebacks have the line numbers of the original."""
    if not MAYBE_NEW_SYNTAX.search(source):
        return source
    lines = source.encode().split(b"\n")  # The columns of a node count bytes.
    nodes = sorted(_new_syntax(ast.parse(source, filename)), key=lambda node: (node.lineno, node.col_offset))
    for node in reversed(nodes):
        text = _deferred(node) if _is_lazy(node) else ast.unparse(_flattened(node))
        before, after = lines[node.lineno - 1][: node.col_offset], lines[node.end_lineno - 1][node.end_col_offset :]
        line_breaks = "\n" * (node.end_lineno - node.lineno)
        lines[node.lineno - 1 : node.end_lineno] = [before + f"({text}{line_breaks})".encode() + after]
    code = b"\n".join(lines).decode()
    return f"__run_lazily__({code!r}, {filename!r}, globals())\n" if any(map(_is_lazy, nodes)) else code


def _new_syntax(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the outermost nodes that Python 3.14 cannot parse."""
    if _is_lazy(node) or _unpacks(node):
        yield node
        return
    for child in ast.iter_child_nodes(node):
        yield from _new_syntax(child)


def _is_lazy(node: ast.AST) -> bool:
    return isinstance(node, ast.Import | ast.ImportFrom) and bool(node.is_lazy)


def _unpacks(node: ast.AST) -> bool:
    if isinstance(node, ast.DictComp):
        return node.value is None
    return isinstance(node, ast.ListComp | ast.SetComp | ast.GeneratorExp) and isinstance(node.elt, ast.Starred)


def _deferred(node: ast.Import | ast.ImportFrom) -> str:
    """Returns calls that defer each name of a lazy import, as an ordinary import statement."""
    calls = []
    for alias in node.names:
        name = alias.asname or alias.name.partition(".")[0]
        statement = copy.replace(node, names=[alias], is_lazy=0)
        calls.append(f"__builtins__.defer({name!r}, {ast.unparse(statement)!r})")
    return ", ".join(calls)


def _flattened(tree: ast.AST) -> ast.AST:
    """Changes each `[*row for row in rows]` to `[item for row in rows for item in row]`, and likewise `**`."""
    for node in filter(_unpacks, list(ast.walk(tree))):
        if isinstance(node, ast.DictComp):
            items = ast.Call(ast.Attribute(node.key, "items"))
            node.key, node.value = ast.Name("__key__"), ast.Name("__value__")
            target = ast.Tuple([node.key, node.value])
        else:
            items = node.elt.value
            target = node.elt = ast.Name("__item__")
        node.generators.append(ast.comprehension(target, items, is_async=0))
    return tree
