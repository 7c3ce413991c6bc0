"""The parts of a value that JSON and notes cannot restore.

A sender gets an error for such a part. Finished work is never refused for it: the reader of a result gets `Lost` in its
place, so that only a use of that part fails.
"""

from collections.abc import Container
from typing import Any, Final, NoReturn

from rota.errors import PayloadError
from rota.queue.payloads.codec import MASKED, key_step, short_path
from rota.queue.payloads.note import DEPTH_MAX, Note

REASONS: Final = {
    "base64": "is binary, and would arrive as Base64 text: declare it as `bytes`, or convert it to a string",
    "changed": "changes when it is stored and read back: check its type, serializers and validators",
    "collision": "has keys that become the same string in JSON",
    "depth": f"is nested over {DEPTH_MAX} levels deep, and is not plain JSON",
    "excluded": "is left out when its record is serialized: remove `exclude`, or declare the record's own class",
    "local": "has a class that a function has created: declare it, or define it at the top level of a module",
    "private": "is a private attribute, which is not stored: make it a public field",
    "secret": MASKED,
    "unknown": "is not a field of the declared class: remove the key, or add the field",
}
"""The rest of a sentence about a part, by the `lost` of its note."""
PASSED_ON: Final = "is excluded or private"
"""The `lost` of a stand-in that a task sends on. The sender has lost nothing, so it gets no error."""


class Lost:
    """Stands for a part of a result that was not stored. Every use of it raises the error."""

    def __init__(self, message: str, error: type[Exception] = PayloadError) -> None:
        self._refusal = error, message

    def _refuse(self, *_: Any) -> NoReturn:
        error, message = self._refusal
        raise error(message)

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_") and not name.startswith("__pydantic"):
            raise AttributeError(name)
        self._refuse()

    def __repr__(self) -> str:
        return "<not stored>"

    __bool__ = __len__ = __iter__ = __getitem__ = __eq__ = __hash__ = __str__ = __format__ = _refuse
    __int__ = __float__ = __lt__ = __le__ = __gt__ = __ge__ = __add__ = __radd__ = __sub__ = __rsub__ = _refuse
    __mul__ = __rmul__ = __truediv__ = __rtruediv__ = __call__ = __round__ = __contains__ = _refuse


class Unrestored(Lost):
    """Stands for a value that is stored as `json`, but that this process cannot restore."""

    def __init__(self, message: str, json: Any, error: type[Exception] = PayloadError) -> None:
        super().__init__(message, error)
        self._json = json

    __class__ = property(Lost._refuse)
    """`isinstance` asks for this, and would otherwise answer no for the class that was sent."""

    def __repr__(self) -> str:
        return "<not restored>"


def stand_in(reason: str, name: str | None = None) -> Lost:
    """Returns what the reader gets for a lost part."""
    part = "A part" if name is None else f"The field {name!r}"
    return Lost(f"{part} of a result was not stored, because it {REASONS.get(reason, reason)}.")


def find_loss(note: Note, stored: Any, reasons: Container[str], path: str = "$") -> tuple[str, str] | None:
    """Returns the path and the reason of the first part that is lost for one of these reasons."""
    if note.lost is not None and note.lost in reasons:
        return path, note.lost
    if note.keys is not None and (loss := find_loss(note.keys, stored, reasons, path)):
        return loss
    keys = [*note.parts]
    if note.each is not None and isinstance(stored, dict | list):
        entries = stored.items() if isinstance(stored, dict) else enumerate(stored)
        keys += [str(key) for key, item in entries if str(key) not in note.parts and item is not None][:1]
    for key in keys:
        if isinstance(stored, list) and key.isdigit():
            step, item = f"[{key}]", stored[int(key)]
        elif isinstance(stored, dict) and (key in stored or key != "root"):
            step, item = key_step(key), stored.get(key)
        else:
            step, item = "", stored  # The content of a `RootModel`
        if loss := find_loss(note.part(key), item, reasons, path + step):
            return loss
    return None


def refusal(what: str, path: str, reason: str) -> PayloadError:
    """Returns the error for a value that must not be stored."""
    return PayloadError(f"The {what} would not arrive unchanged: {short_path(path)} {REASONS[reason]}.", path=path)
