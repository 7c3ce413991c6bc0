"""Renders the signature and the docstring of a public name as Markdown."""

import ast
import re
import textwrap
from collections.abc import Iterator, Mapping
from typing import Final

from tools.docs.definitions import (
    Definition,
    Function,
    Parameter,
    annotation,
    bases,
    decorators,
    find,
    members,
    parameters,
    source,
)
from tools.docs.markup import table

CODE_COLUMNS: Final = 88
TEXT_COLUMNS: Final = 120
OPTION_TABLES: Final = {
    **dict.fromkeys(("HandlerOptions", "KindOptions", "TaskOptions"), "[task options](#task-options)"),
    **dict.fromkeys(("JobOptions", "EnqueueOptions", "RunOptions"), "[enqueue options](#enqueue-options)"),
    "StepOptions": "[step options](#step-options)",
}
"""The TypedDicts whose keys are described in a table of their own."""
MADE_BY_ROTA: Final = {
    "BlockingConnection", "Context", "CurrentStep", "Jobs", "Memory", "Objects", "Schedules", "Suspended", "SyncApp",
    "Task", "Webhooks", "Worker",
}  # fmt: skip
"""The classes whose constructor is internal."""
CALLED_BY_ROTA: Final = {
    "Answers.room", "Answers.standing", "Answers.stop", "Answers.tally", "Answers.watch", "Objects.stop",
}  # fmt: skip
"""The methods that only implement one of Rota's internal protocols."""


def entry(path: str) -> Iterator[str]:
    """Yields the paragraphs for a dotted name and its documented members. Each has its dotted name as an anchor."""
    definition = find(path)
    assert definition, f"{path} is not defined"
    title = path if path.startswith("rota.contrib.") else path.rpartition(".")[2]
    yield f"{_anchor(path)}\n\n### `{title}`"
    if isinstance(definition.node, Function):
        yield from _function(definition)
    elif isinstance(definition.node, ast.ClassDef | ast.Module):
        yield from _namespace(path, title, definition)
    else:
        yield _code(source(definition.node))
        yield _prose(definition.description)


def options_table(path: str, defaults: Mapping[str, object]) -> str:
    """Returns a table of the keys of a TypedDict, each of which needs a docstring. A missing default is None."""
    rows = []
    for name, key in members(find(path)).items():
        assert key.docstring, f"{path}.{name} has no docstring"
        # A bar in a cell's code has no spelling that both GitHub and the site render.
        types = f"`{annotation(key.node.annotation)}`".replace(" | ", "`, `")
        rows.append((f"`{name}`", types, f"`{_literal(defaults.get(name))}`", _prose(" ".join(key.docstring.split()))))
    return table(("Option", "Types", "Default", "Description"), rows)


def _literal(value: object) -> str:
    return value.__name__ if isinstance(value, type) else repr(value).replace("'", '"')


def _namespace(path: str, title: str, definition: Definition) -> Iterator[str]:
    found = members(definition)
    public = {name: member for name, member in found.items() if not name.startswith("_")}
    methods = {name: member for name, member in public.items() if _is_method(member.node)}
    constructor = None if title in MADE_BY_ROTA else found.get("__init__")
    if isinstance(definition.node, ast.ClassDef):
        yield _code(_class_header(definition, constructor))
    yield _prose(definition.description)
    yield from _sections(definition)
    if constructor:
        yield _prose(constructor.description)
        yield from _sections(constructor)
    if path == "rota.Settings":
        yield "Each [setting](settings.md) is an argument and an attribute."
    elif isinstance(definition.node, ast.ClassDef):
        yield _attributes(path, definition, {name: one for name, one in public.items() if name not in methods})
    for name, method in methods.items():
        if method.docstring and f"{title}.{name}" not in CALLED_BY_ROTA:
            yield f"{_anchor(f'{path}.{name}')}\n\n#### `{title}.{name}`"
            yield from _function(method)


def _class_header(definition: Definition, constructor: Definition | None) -> str:
    """Returns the class statement, without the base classes that only share code within Rota."""
    node = definition.node
    internal = {base.node.name for base in bases(definition) if not find(f"rota.{base.node.name}")}
    parents = [name for name in map(source, node.bases) if name.partition("[")[0] not in internal]
    if not parents and any(keyword.arg == "total" for keyword in node.keywords):
        parents = ["TypedDict"]
    parents += [source(keyword) for keyword in node.keywords if keyword.arg in ("total", "kw_only")]
    header = "".join(f"@{name}\n" for name in decorators(node) if name.startswith("dataclass"))
    header += f"class {node.name}{_type_parameters(node)}({', '.join(parents)}):".replace("()", "")
    return f"{header}\n{textwrap.indent(_signature(constructor.node), '    ')}" if constructor else f"{header} ..."


def _attributes(path: str, owner: Definition, attributes: Mapping[str, Definition]) -> str:
    described = _described_attributes(owner)
    items = []
    for name, attribute in attributes.items():
        text = described.pop(name, "")
        text = attribute.description or text
        text += "".join(f" Raises `{error}`: {when}" for error, when in attribute.entries("Raises").items())
        match attribute.node:
            case ast.Assign(value=ast.Call(ast.Name("_blocking"), [method])):
                shown, text = Parameter(f"{name}(…)"), f"The blocking version of `{source(method)}`."
            case ast.AnnAssign(annotation=hint, value=value):
                shown = Parameter(name, annotation(hint), _default(value))
            case ast.Assign(value=value):
                shown = Parameter(name, default=_default(value))
            case node:
                shown = Parameter(name, annotation(node.returns))
        has_anchor = attribute.docstring or isinstance(attribute.node, ast.Assign)
        items.append(_item(str(shown), text) + (f" {_anchor(f'{path}.{name}')}" if has_anchor else ""))
    return _list("Attributes", [*map(_item, described, described.values(), strict=True), *items])


def _described_attributes(owner: Definition) -> dict[str, str]:
    inherited = {name: text for base in bases(owner) for name, text in _described_attributes(base).items()}
    return inherited | owner.entries("Attributes")


def _default(value: ast.expr | None) -> str:
    if isinstance(value, ast.Call) and source(value.func).endswith("field"):
        options = {keyword.arg: source(keyword.value) for keyword in value.keywords}
        return f"{options['default_factory']}()" if "default_factory" in options else options.get("default", "")
    return source(value)


def _function(function: Definition) -> Iterator[str]:
    yield _code(_signature(function.node))
    yield _prose(function.description)
    kwarg = function.node.args.kwarg
    options = annotation(kwarg and kwarg.annotation).removeprefix("Unpack[").removesuffix("]")
    if options in OPTION_TABLES:
        yield f"The keys of `{options}` are described under {OPTION_TABLES[options]}."
    yield from _sections(function)


def _sections(definition: Definition) -> Iterator[str]:
    yield _list("Arguments", [_item(*one) for one in definition.entries("Args").items()])
    for title in ("Returns", "Yields"):
        if text := definition.section(title):
            yield f"**{title}:** {_prose(text)}"
    yield _list("Raises", [_item(*one) for one in definition.entries("Raises").items()])


def _signature(function: Function) -> str:
    shown = ("classmethod", "staticmethod", "contextmanager", "fixture")
    above = "".join(f"@{name}\n" for name in decorators(function) if name.endswith(shown))
    keyword = "async def" if isinstance(function, ast.AsyncFunctionDef) else "def"
    start = f"{keyword} {function.name}{_type_parameters(function)}("
    end = f") -> {annotation(function.returns)}: ..."
    inside = ", ".join(map(str, parameters(function)))
    if len(start + inside + end) > CODE_COLUMNS:
        inside = "\n" + "".join(f"    {parameter},\n" for parameter in parameters(function))
    return above + start + inside + end


def _type_parameters(node: ast.ClassDef | Function) -> str:
    return f"[{', '.join(map(source, node.type_params))}]" if node.type_params else ""


def _is_method(node: ast.AST) -> bool:
    return isinstance(node, Function) and not any(name.endswith("property") for name in decorators(node))


def _prose(text: str) -> str:
    """Turns the paths of pages in a docstring into links."""
    page = r"(?s)(```.*?```|`[^`]*`)|\bdocs/([\w/-]+\.md(?:#[\w-]+)?)"
    return re.sub(page, lambda found: found[1] or f"[{found[2]}](../{found[2]})", text)


def _item(name: str, text: str) -> str:
    line = f"- `{name}`: {_prose(' '.join(text.split()))}".removesuffix(": ")
    return textwrap.fill(line, TEXT_COLUMNS, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)


def _list(title: str, items: list[str]) -> str:
    return "\n".join([f"**{title}**\n", *items]) if items else ""


def _code(text: str) -> str:
    return f"```python\n{text}\n```"


def _anchor(path: str) -> str:
    return f'<a id="{path}"></a>'
