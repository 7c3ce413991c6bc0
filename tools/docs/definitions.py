"""Finds the definitions of names in Rota's source, and splits their docstrings into sections.

It reads the source because the text of an evaluated annotation differs between Python versions, and has no aliases.
"""

import ast
import functools
import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import zip_longest
from pathlib import Path

from tools.docs import ROOT

Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True, slots=True)
class Definition:
    """A module, class, function or assignment."""

    module: str
    node: ast.AST
    docstring: str

    @property
    def description(self) -> str:
        """The docstring without its sections."""
        return re.sub(r"(?m)^(?:Args|Attributes|Returns|Yields|Raises):\n(?:    .*\n?|\n)+", "", self.docstring).strip()

    def section(self, title: str) -> str:
        found = re.search(rf"(?m)^{title}:\n((?:    .*\n?|\n)+)", self.docstring)
        return textwrap.dedent(found[1]).strip() if found else ""

    def entries(self, title: str) -> dict[str, str]:
        """Returns the descriptions in a section such as `Args`, by name."""
        entries: dict[str, str] = {}
        for entry in filter(None, re.split(r"\n(?=\S)", self.section(title))):
            name, _, text = entry.partition(":")
            entries[name] = " ".join(f"{entries.get(name, '')} {text}".split())
        return entries


@dataclass(frozen=True, slots=True)
class Parameter:
    """A parameter or an attribute, as source text. A missing part is empty."""

    name: str
    annotation: str = ""
    default: str = ""

    def __str__(self) -> str:
        return self.name + (self.annotation and f": {self.annotation}") + (self.default and f" = {self.default}")


@functools.cache
def find(path: str) -> Definition | None:
    """Returns the definition of a dotted name, following imports. A name from another package has none."""
    if file := _file_of(path):
        tree = ast.parse(file.read_text(encoding="utf-8"))
        return Definition(path, tree, ast.get_docstring(tree) or "")
    parent, _, name = path.rpartition(".")
    if not parent or not (owner := find(parent)):
        return None
    if member := members(owner).get(name):
        return member
    for node in ast.walk(owner.node):
        for alias in node.names if isinstance(node, ast.ImportFrom) else ():
            if (alias.asname or alias.name) == name:
                return find(f"{node.module}.{alias.name}")
    return None


def bases(definition: Definition) -> list[Definition]:
    """Returns the direct base classes that Rota defines."""
    names = [source(base).partition("[")[0] for base in getattr(definition.node, "bases", ())]
    return [base for name in names if (base := find(f"{definition.module}.{name}"))]


def members(definition: Definition) -> dict[str, Definition]:
    """Returns the members of a module or a class in source order, the inherited ones first."""
    found = {name: member for base in reversed(bases(definition)) for name, member in members(base).items()}
    for name, member in _defined(definition.module, definition.node.body):
        inherited = found[name].docstring if name in found else ""
        found[name] = replace(member, docstring=member.docstring or inherited)
    return found


def parameters(function: Function) -> list[Parameter]:
    """Returns the parameters, with the separators `/` and `*`."""

    def parameter(argument: ast.arg, default: ast.expr | None = None, stars: str = "") -> Parameter:
        return Parameter(stars + argument.arg, annotation(argument.annotation), source(default))

    arguments = function.args
    positional = [*arguments.posonlyargs, *arguments.args]
    defaults = [None] * (len(positional) - len(arguments.defaults)) + arguments.defaults
    found = list(map(parameter, positional, defaults, strict=True))
    if arguments.posonlyargs:
        found.insert(len(arguments.posonlyargs), Parameter("/"))
    if arguments.vararg or arguments.kwonlyargs:
        found.append(parameter(arguments.vararg, stars="*") if arguments.vararg else Parameter("*"))
    found += map(parameter, arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    if arguments.kwarg:
        found.append(parameter(arguments.kwarg, stars="**"))
    return found


def source(node: ast.expr | None) -> str:
    return "" if node is None else re.sub(r"""'([^'"]*)'""", r'"\1"', ast.unparse(node))


def annotation(node: ast.expr | None) -> str:
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value
    return source(node).replace("builtins.", "")


def decorators(node: ast.AST) -> list[str]:
    return [source(decorator) for decorator in getattr(node, "decorator_list", ())]


def _file_of(module: str) -> Path | None:
    if not module.islower():  # On macOS, the class `rota.App` would match the folder app.
        return None
    path = ROOT.joinpath("src", *module.split("."))
    return next((file for file in (path.with_suffix(".py"), path / "__init__.py") if file.is_file()), None)


def _defined(module: str, body: Sequence[ast.stmt]) -> Iterator[tuple[str, Definition]]:
    for node, following in zip_longest(body, body[1:]):
        match node:
            case ast.ClassDef(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                if f"{name}.setter" not in decorators(node):
                    yield name, Definition(module, node, ast.get_docstring(node) or "")
            case ast.AnnAssign(ast.Name(name)) | ast.Assign([ast.Name(name)]):
                yield name, Definition(module, node, ast.get_docstring(ast.Module([following], [])) or "")
