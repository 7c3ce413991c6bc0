"""Works out how a function is called through its `functools.wraps` decorators.

A wrapper that takes `(*args, **kwargs)` has the same signature whether it passes them on, supplies one or converts one.
Only its source shows which. Where that is missing or unclear, any argument may be supplied or converted.
"""

import ast
import inspect
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import cache
from inspect import Parameter
from types import CodeType, FunctionType
from typing import Any, ForwardRef

from rota.reflection.introspection import signature_of
from rota.worker.handlers.decorated_arguments import CallShape
from rota.worker.handlers.task_arguments import POSITIONAL, VARIADIC

_Call = tuple[list[str], dict[str, str]]
"""The positional and the keyword arguments of a call, as source text."""


def shape_of(function: Callable[..., Any]) -> CallShape:
    """Returns the parameters that a caller passes. Raises the errors of `inspect.signature`."""
    wrapped = getattr(function, "__wrapped__", None)
    if wrapped is None or getattr(function, "__signature__", None) is not getattr(wrapped, "__signature__", None):
        return CallShape(signature_of(function))
    if inspect.ismethod(function):
        shape = shape_of(function.__func__)
        return replace(shape, signature=inspect.Signature(list(shape.signature.parameters.values())[1:]))
    inner = shape_of(wrapped)
    if hasattr(type(function), "cache_info"):
        return inner
    call: Any = function if type(function) is FunctionType else type(function).__call__
    names = {*inner.signature.parameters}
    try:
        if type(call) is FunctionType:
            wrapper = _Wrapper(call if call is function else call.__get__(function), wrapped)
            if call is function or wrapper.calls:
                return wrapper.around(inner)
    except ValueError:
        # The parameters of the two do not combine into one signature.
        return replace(inner, optional=names, converted=names, raw=names)
    # An object that calls the function elsewhere may supply any argument there.
    return replace(inner, optional=names)


class _Wrapper:
    """What a wrapper does with its arguments. Expressions are compared as source text."""

    def __init__(self, function: Any, wrapped: object) -> None:
        nodes = _nodes(function.__code__)
        own = signature_of(function, follow_wrapped=False).parameters.values()
        self.args = next((p.name for p in own if p.kind is p.VAR_POSITIONAL), None)
        self.kwargs = next((p.name for p in own if p.kind is p.VAR_KEYWORD), None)
        # `functools.wraps` has replaced the wrapper's own annotations.
        written = {
            node.arg: ForwardRef(text, module=function.__globals__.get("__name__"))
            for node in nodes
            if isinstance(node, ast.arg) and node.annotation and node.arg not in (self.args, self.kwargs)
            if (text := ast.unparse(node.annotation).strip("'")).rpartition(".")[2] not in ("Any", "object")
        }
        self.named = [p.replace(annotation=written.get(p.name, p.empty)) for p in own if p.kind not in VARIADIC]
        self.assigned = {n.id for n in nodes if isinstance(n, ast.Name) and isinstance(n.ctx, ast.Store)}
        self.indexes_args = any(isinstance(n, ast.Subscript) and ast.unparse(n.value) == self.args for n in nodes)
        self.keys = [use for node in nodes if (use := _key_use(node, self.kwargs))]
        self.calls = _calls(nodes, _names_of(wrapped, function), rest=f"*{self.args}")
        self.shares_kwargs = any(self.kwargs in _shared_names(node) for node in nodes)
        unpacked = {text for args, keywords in self.calls for text in (*args, *keywords) if text.startswith("*")}
        # `signature.bind` only sorts the arguments, unless the wrapper stores into its result.
        if not any(isinstance(n, ast.Subscript) and isinstance(n.ctx, ast.Store) for n in nodes):
            unpacked |= {f"*{self.args}" for text in unpacked if text.endswith((".args", ".arguments"))}
            unpacked |= {f"**{self.kwargs}" for text in unpacked if text.endswith((".kwargs", ".arguments"))}
        own_rest = {stars + name for stars, name in (("*", self.args), ("**", self.kwargs)) if name}
        self.rebuilds = (
            bool(self.assigned & {self.args, self.kwargs})
            or (bool(self.calls) and not own_rest <= unpacked)
            or any(key is None and use != "read" for key, use in self.keys)
        )

    def around(self, inner: CallShape) -> CallShape:
        """Returns the shape of the wrapper, given that of the function in it."""
        left = dict(inner.signature.parameters)
        passed, is_clear = self._passed(inner)
        changed = {key for key, use in self.keys if key and use != "read"}
        optional, converted, aliases = inner.optional | changed, inner.converted | changed, dict(inner.aliases)
        parameters, raw = [], inner.raw | changed
        for own in self.named:
            uses = [name for name, text in passed.items() if text == own.name]
            uses += [name for name, text in passed.items() if own.name in re.findall(r"\w+", text)]
            name = next((name for name in uses if name in left), own.name)
            target = left.pop(name, own)
            if self.calls and passed.get(name) == own.name and own.name not in self.assigned:
                # Queued jobs keep their meaning when such a decorator is added or removed.
                keeps_name = own.kind in POSITIONAL and own.default is own.empty
                parameters.append(own.replace(name=name if keeps_name else own.name, annotation=target.annotation))
            else:
                parameters.append(own.replace(annotation=target.annotation) if own.annotation is own.empty else own)
                converted.add(own.name)
                raw.add(own.name)
            aliases |= dict.fromkeys({name, own.name} - {parameters[-1].name}, parameters[-1].name)
        optional |= left.keys() if self.shares_kwargs else set()
        by_keyword = {keyword for _, keywords in self.calls for keyword in keywords}
        for name, parameter in left.items():
            if name in passed and name not in by_keyword:
                continue
            if name in by_keyword or not is_clear:
                optional.add(name)
                converted.add(name)
                raw |= {name} if name in by_keyword or self.rebuilds else set()
            if self.args and parameter.kind <= Parameter.VAR_POSITIONAL:
                parameters.append(parameter)
            elif self.kwargs and parameter.kind not in (Parameter.POSITIONAL_ONLY, Parameter.VAR_POSITIONAL):
                parameters.append(parameter.replace(kind=max(parameter.kind, Parameter.KEYWORD_ONLY)))
        popped = {key for key, use in self.keys if key and use == "pop"} - {p.name for p in parameters}
        parameters += [Parameter(key, Parameter.KEYWORD_ONLY) for key in sorted(popped)]
        keywords = {key for key, _ in self.keys if key}
        if not self.indexes_args and any(key is None and use != "read" for key, use in self.keys):
            keywords |= left.keys()
        is_renamed = any(own.name != p.name for own, p in zip(self.named, parameters, strict=False))
        by_position = is_renamed or not self.kwargs or (self.indexes_args and not self.keys)
        return CallShape(
            inspect.Signature(sorted(parameters, key=lambda p: p.kind)),
            optional,
            converted,
            aliases,
            inner.keywords | keywords,
            inner.by_position or by_position,
            raw,
        )

    def _passed(self, inner: CallShape) -> tuple[dict[str, str], bool]:
        """Returns what the wrapper passes for each parameter, and whether it leaves all the others to its caller."""
        guess: _Call = [p.name for p in self.named if p.kind in POSITIONAL], {}
        args, keywords = max(self.calls, key=lambda call: len(call[0]), default=guess)
        count = next((index for index, text in enumerate(args) if text.startswith("*")), len(args))
        is_clear = (
            args[count:] == ([f"*{self.args}"] if self.args else [])
            and all(name == f"**{self.kwargs}" for _, each in self.calls for name in each if name.startswith("*"))
            and all(key or use == "read" for key, use in self.keys)
            and not self.assigned & {self.args, self.kwargs}
        )
        if self.args and (args[count : count + 1] != [f"*{self.args}"] or self.args in self.assigned):
            # As in `function(load(args[0]), *args[1:])`, the first arguments may come from the caller too.
            args, count = guess[0], len(guess[0])
        names = [p.name for p in inner.signature.parameters.values() if p.kind in POSITIONAL]
        return dict(zip(names, args[:count], strict=False)) | keywords, is_clear and bool(self.calls)


@cache
def _nodes(code: CodeType) -> list[ast.AST]:
    try:
        source = inspect.getsource(code)
        return list(ast.walk(ast.parse(f"if 1:\n{source}" if source[0].isspace() else source)))
    except OSError, SyntaxError:
        return []


def _names_of(wrapped: object, wrapper: FunctionType) -> set[str]:
    if (owner := getattr(wrapper, "__self__", None)) is not None:
        attributes = getattr(owner, "__dict__", {})
        return {f"{wrapper.__code__.co_varnames[0]}.{name}" for name in attributes if attributes[name] is wrapped}
    names = {name for name in wrapper.__code__.co_names if wrapper.__globals__.get(name) is wrapped}
    for name, cell in zip(wrapper.__code__.co_freevars, wrapper.__closure__ or (), strict=True):
        with suppress(ValueError):  # The variable has no value yet.
            if cell.cell_contents is wrapped:
                names.add(name)
    return names


def _calls(nodes: list[ast.AST], names: set[str], *, rest: str) -> list[_Call]:
    """Returns the calls of the wrapped function, including those like `to_thread(function, *args, **kwargs)`."""
    found = []
    for node in nodes:
        if isinstance(node, ast.Call):
            args = [ast.unparse(each) for each in node.args]
            keywords = {each.arg or ast.unparse(each): ast.unparse(each.value) for each in node.keywords}
            if ast.unparse(node.func) in names:
                found.append((args, keywords))
            elif any(args[-2:] == [name, rest] for name in names):
                found.append(([rest], keywords))
    return found


def _shared_names(node: ast.AST) -> list[str]:
    """Returns the variables that a call or an assignment passes on as they are, so that other code can change them."""
    values = node.args if isinstance(node, ast.Call) else []
    if isinstance(node, ast.Assign) or (isinstance(node, ast.keyword) and node.arg):
        values = [node.value]
    return [value.id for value in values if isinstance(value, ast.Name)]


def _key_use(node: ast.AST, kwargs: str | None) -> tuple[str | None, str] | None:
    """Returns the key of `kwargs` that an expression uses, if it is a constant, and `read`, `write` or `pop`."""
    key: ast.AST
    match node:
        case ast.Subscript(ast.Name(name), key, ast.Load()):
            use = "read"
        case ast.Subscript(ast.Name(name), key, context):
            use = "write" if isinstance(context, ast.Store) else "pop"
        case ast.Compare(key, [ast.In() | ast.NotIn()], [ast.Name(name)]):
            use = "read"
        case ast.Call(ast.Attribute(ast.Name(name), "get" | "pop" | "setdefault" | "update" as method), args):
            key, use = args[0] if args else node, {"get": "read", "pop": "pop"}.get(method, "write")
        case _:
            return None
    if name != kwargs:
        return None
    return str(key.value) if isinstance(key, ast.Constant) else None, use
