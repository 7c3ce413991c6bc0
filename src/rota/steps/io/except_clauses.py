"""Finds out whether a handler asks for the exception with which a step postpones itself, such as `NoSlot`.

`except rota.NoSlot` chooses a fallback, and must get it. `except Exception` undoes the work after a failure, and must
not. Raising the exception cannot tell them apart, so this reads the source. Without source, the step is postponed.
"""

import ast
import inspect
import sys
from collections import ChainMap
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from types import CodeType, FrameType
from typing import Any

from rota.errors import StepFailed
from rota.steps.io.call import Call
from rota.steps.io.services import StepServices
from rota.steps.io.task_activity import frames_of, lineage


def is_caught_by_name(error: BaseException, call: Call, services: StepServices) -> bool:
    """Returns whether the first clause that would handle the error has a class for it that failed steps lack."""
    for frame in _frames(call, services):
        if frame.f_globals.get("__name__", "").startswith(("rota.", "asyncio.", "concurrent.", "threading")):
            # These pass an exception on.
            continue
        for lines, block in _blocks(frame.f_code):
            if frame.f_lineno in lines and (classes := _handling(error, block, frame)):
                return any(not issubclass(StepFailed, cls) for cls in classes)
    return False


def _frames(call: Call, services: StepServices) -> Iterator[FrameType]:
    """Yields the frames through which an exception would pass, including those that wait for the call's branch."""
    task, thread = services.handler_task(), services.handler_thread()
    yield from _stack(sys._getframe(), only_task=call.task is not None)
    if call.task is not None:
        for above in lineage(call.task, services.created_tasks([call.task.get_loop()])):
            if above not in (call.task, task):
                yield from frames_of(above.get_coro())
    if task is not None and task is not call.task:
        yield from frames_of(services.handler_coroutine())
    elif thread is not None:
        yield from _stack(sys._current_frames().get(thread), only_task=False)


def _stack(frame: FrameType | None, *, only_task: bool) -> Iterator[FrameType]:
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        if only_task and module in ("asyncio.events", "asyncio.runners"):
            return
        yield frame
        frame = frame.f_back


@lru_cache(maxsize=1024)
def _blocks(code: CodeType) -> list[tuple[range, ast.Try | ast.TryStar | ast.With]]:
    """Returns the `try` and `with` statements of a function, the innermost first, with the lines that they guard."""
    try:
        lines, first = inspect.getsourcelines(code)
        tree = ast.parse(("if 1:\n" if lines[0][0] in " \t" else "\n") + "".join(lines))
    except OSError, SyntaxError:
        return []
    ast.increment_lineno(tree, max(first, 1) - 2)
    blocks = [node for node in ast.walk(tree) if isinstance(node, ast.Try | ast.TryStar | ast.With)]
    return [(range(node.body[0].lineno, (node.body[-1].end_lineno or 0) + 1), node) for node in reversed(blocks)]


def _handling(error: BaseException, block: ast.Try | ast.TryStar | ast.With, frame: FrameType) -> list[type]:
    """Returns the classes by which a statement catches the error, unless it only raises it again."""
    if isinstance(block, ast.With):
        calls = [item.context_expr for item in block.items if isinstance(item.context_expr, ast.Call)]
        names = [name for call in calls if _value(call.func, frame) is suppress for name in call.args]
        return _matching(error, tuple(_value(name, frame) for name in names))
    for clause in block.handlers:
        if classes := _matching(error, BaseException if clause.type is None else _value(clause.type, frame)):
            return [] if ast.unparse(clause.body[0]) == "raise" else classes
    return []


def _matching(error: BaseException, caught: Any) -> list[type]:
    if isinstance(caught, tuple):
        return [cls for each in caught for cls in _matching(error, each)]
    if isinstance(caught, type) and isinstance(error, caught):
        return [caught]
    members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    return [cls for member in members for cls in _matching(member, caught)]


def _value(node: ast.expr, frame: FrameType) -> Any:
    """Returns the value of a dotted name or of a tuple of them, and None for any other expression."""
    match node:
        case ast.Name(name):
            return ChainMap(frame.f_locals, frame.f_globals, frame.f_builtins).get(name)
        case ast.Attribute(owner, name):
            with suppress(Exception):
                return getattr(_value(owner, frame), name)
        case ast.Tuple(items):
            return tuple(_value(item, frame) for item in items)
        case ast.Starred(inner):
            return _value(inner, frame)
    return None
