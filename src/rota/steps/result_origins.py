"""Keeps `from_runner` of the op results that a step returns. The mark is not in their JSON, so it is stored as a note.

Only results that this machine has produced are noted. Without a note, a result counts as a runner's, which is safe.
"""

from collections.abc import Iterator, Sequence, Set
from typing import Any, Final

from rota.interfaces.sessions import OpResult, any_marked_local, marked
from rota.queue.payloads.codec import parts

_ALL: Final = "*"


def has_local_results(value: Any) -> bool:
    """Returns whether a value contains an op result of this machine. It is not searched unless one has been made."""
    return any_marked_local() and any(not result.from_runner for _, result in _results_in(value))


def local_paths(value: Any, got: Any) -> list[str]:
    """Returns the note that says which op results are of this machine, in a value that is decoded as `got`."""
    local = {path for path, result in _results_in(value) if not result.from_runner}
    local -= {path for path, result in _results_in(value) if result.from_runner}  # a key has the path of its value
    arrived = {path for path, _ in _results_in(got)}
    if arrived and arrived <= local:
        return [_ALL]
    # The items of a set have other paths in another process.
    sets = tuple(f"{path}[" for root in (value, got) for path, part in parts(root) if isinstance(part, Set))
    return sorted(path for path in arrived & local if not path.startswith(sets))


def mark_local(got: Any, note: Sequence[str]) -> None:
    """Applies a note of `local_paths` to a value that has just been decoded."""
    paths = set(note)
    for path, result in _results_in(got):
        if _ALL in paths or path in paths:
            marked(result, False)


def _results_in(value: Any) -> Iterator[tuple[str, OpResult]]:
    return ((path, part) for path, part in parts(value) if isinstance(part, OpResult))
