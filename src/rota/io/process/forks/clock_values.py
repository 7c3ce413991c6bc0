"""Finds a name that the import has made from the time, such as `f"run-{time.time()}"`.

Nearly every import reads the clock, so this searches the values that the program has kept. A `datetime` or a number of
seconds does not count, because it is normally the time of the start.
"""

import gc
import re
import time
from collections import deque
from collections.abc import Collection
from types import CodeType, FunctionType, ModuleType
from typing import Final

DEPTH_MAX: Final = 5
"""Enough to reach the text of a path that is a class attribute, or in a closure."""
OBJECTS_MAX: Final = 50_000
TEXT_MAX: Final = 500
IMPORT_S_MAX: Final = 600
"""An import that seems longer has changed the clock, as freezegun does."""
_MILLISECONDS_TO_NANOSECONDS: Final = range(10**12, 10**19)
_SEPARATORS: Final = str.maketrans("", "", "-_T")


def find(modules: Collection[ModuleType], *, since: float) -> str | None:
    """Returns the name of a variable that holds such a value from between `since` and now."""
    began, now = int(since), int(time.time())
    seconds = {began, *range(max(began, now - IMPORT_S_MAX), now), now}
    stamps = {str(second) for second in seconds} | {
        time.strftime("%m%d%H%M%S", zone(second)) for second in seconds for zone in (time.gmtime, time.localtime)
    }
    pattern = re.compile("|".join(stamps))
    pending = deque(
        (f"{module.__name__}.{name}", value, 0)
        for module in modules
        for name, value in list(vars(module).items())
        if not name.startswith("__")
    )
    own, seen = {module.__name__ for module in modules}, set[int]()
    while pending:
        name, value, depth = pending.popleft()
        if type(value) is str or (type(value) is int and value in _MILLISECONDS_TO_NANOSECONDS):
            if pattern.search(str(value)[:TEXT_MAX].translate(_SEPARATORS)):
                return name
        elif depth < DEPTH_MAX and (room := OBJECTS_MAX - len(seen) - len(pending)) > 0 and id(value) not in seen:
            seen.add(id(value))
            pending.extend((name, part, depth + 1) for part in _parts(value, own)[:room])
    return None


def _parts(value: object, own: set[str]) -> list[object]:
    if type(value) is FunctionType:
        return [value.__closure__, value.__defaults__, value.__kwdefaults__]
    foreign_class = issubclass(type(value), type) and str(vars(value).get("__module__")) not in own
    return [] if foreign_class or issubclass(type(value), ModuleType | CodeType) else gc.get_referents(value)
