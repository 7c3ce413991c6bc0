"""The format of the notes that are stored beside a JSON value, and say what its text cannot.

Notes follow the structure of the value. An operator or another program may change the value and leave its notes, so a
note that could then give a wrong result has a checksum. See docs/adr/0029-stored-values.md.
"""

import zlib
from collections.abc import Iterable
from typing import Any, Final

import msgspec
from msgspec import Struct, field

DEPTH_MAX: Final = 100
"""The parts of a value that are nested deeper get no notes, which keeps the recursion within Python's limit."""
ANY_VALUE: Final = 0
"""The checksum of a note that applies to every value of its field, or to a merged payload."""
DECLARED: Final = "declared"
"""The key beside the notes of a step's result that describes a declared type with records. No run reads it."""

type ListLimit = tuple[tuple[str, ...], int]
"""The keys that lead to a list in a payload, and the most items that its type allows."""


class Note(Struct, omit_defaults=True):
    """The note on one part of a value.

    Attributes:
        order: The keys of a mapping, if jsonb would reorder them.
        parts: The notes on its keys or indexes. The content of a pydantic `RootModel` is its part `root`.
        each: The note on every part that has none of its own.
        keys: A note whose parts describe the keys of a mapping.
        type: The class of a record, or of a scalar in a record that has `rules`.
        kind: The class of a part whose annotation is `Any` or a union; see `classes`.
        bases: The base classes of a record whose own class was not declared.
        argument: The limit of a deque, the factory of a defaultdict, the fields of a named tuple, the type
            arguments of a generic model, or an encoding.
        lost: Why the part was not stored; see `losses`.
        zone: The name of a datetime's time zone.
        rules: The fields of a record that can be restored without validation, each with a checksum of its rules.
        changed: The fields that another validation would change, each with the checksum of its value.
        unset: The same for the fields of a model that were not given.
        attributes: Those beside the fields that another validation would change, each with its JSON value and its note,
            or with None if it is not stored.
        lacks_hooks: Whether the class had no `__post_init__` or the like, which `rules` does not show.
        is_merged: Whether several enqueues have been merged into it, so that its hooks derive their fields anew.

    Attributes of a whole value:
        checksum: That of the value, if it may be restored although its validation fails. A record with `attributes`
            also has its own, if it can be edited.
        valid_as: The checksum of the rules of an annotation that has accepted the value.
        is_final: Whether a run has used the value, so that only a change of its classes may change it.
        is_required: Whether a reader that lacks one of the classes must fail, even if that is of another program.
        is_new: Whether the previous release would misread the value; see `schema/previous_release.sql`.
        is_current: Whether a payload has the current parameters, although its job has a former name of the task.
        snapshot: The value as the job has first received it.
        merge_rules: For a payload with a merge key; see `merging`.
        merge_class: Likewise; see `merging.Rules`.
        merge_limits: Likewise.
        task_names: For a payload with a key that does not merge, all names of its task if that has `aliases`.
    """

    order: tuple[str, ...] = field(default=(), name="o")
    parts: dict[str, Note] = field(default={}, name="p")
    each: Note | None = field(default=None, name="e")
    type: str | None = field(default=None, name="t")
    keys: Note | None = field(default=None, name="y")
    kind: str | None = field(default=None, name="k")
    bases: tuple[str, ...] = field(default=(), name="b")
    argument: int | str | list[Any] | None = field(default=None, name="g")
    lost: str | None = field(default=None, name="l")
    zone: str | None = field(default=None, name="z")
    rules: dict[str, int] = field(default={}, name="r")
    changed: dict[str, int] = field(default={}, name="c")
    unset: dict[str, int] = field(default={}, name="u")
    attributes: dict[str, tuple[Any, Note] | None] = field(default={}, name="a")
    lacks_hooks: bool = field(default=False, name="n")
    is_merged: bool = field(default=False, name="m")
    checksum: int | None = None
    valid_as: int | None = None
    is_final: bool = False
    is_required: bool = False
    is_new: bool = False
    is_current: bool = False
    snapshot: Snapshot | None = None
    merge_rules: Any = None
    merge_class: str | None = None
    merge_limits: tuple[ListLimit, ...] = ()
    task_names: tuple[str, ...] = ()

    def part(self, key: str | int) -> Note:
        """Returns the note on a key or an index, which may be empty."""
        if self.parts:
            own = self.parts.get(str(key))
            if own is not None:
                return own
        return self.each or NO_NOTE

    def has_undeclared_class(self) -> bool:
        """Returns whether it, or the note on a part, names a class of the program that was not declared."""
        if self.bases or ":" in (self.kind or ""):
            return True
        return any(part.has_undeclared_class() for part in (*self.parts.values(), self.each) if part)


class Snapshot(Struct, omit_defaults=True):
    """What validators and default factories have made of a stored value.

    Attributes:
        source: The checksum of the stored value.
        fields: The checksum of the fields that the reader's type had.
        text: The JSON text of the received value, or None if it equals the stored value.
        is_partial: Whether that text lacks data, such as a secret, so that the stored value must still be valid.
    """

    source: int
    fields: int
    note: Note
    text: str | None = None
    is_partial: bool = False


NO_NOTE: Final = Note()

_decode: Final = msgspec.json.Decoder(Note).decode
_decode_merge: Final = msgspec.json.Decoder(tuple[Any, Note]).decode
_canonical: Final = msgspec.json.Encoder(order="sorted").encode


def note_on_parts(own: Note, keys: Iterable[str], notes: list[Note]) -> Note:
    """Returns the note on a JSON object or array, given that on itself, its keys or indexes, and its items' notes."""
    if notes.count(NO_NOTE) == len(notes):
        return NO_NOTE if own == NO_NOTE else own
    # The note of the middle item becomes the common one if several items, and more than half of them, have it.
    usual = notes[len(notes) // 2]
    if notes.count(usual) <= max(1, len(notes) // 2):
        usual = NO_NOTE
    parts = {key: note for key, note in zip(keys, notes, strict=True) if note != usual}
    return msgspec.structs.replace(own, parts=parts, each=None if usual == NO_NOTE else usual)


def checksum_of(stored: Any) -> int:
    """Returns a checksum of a JSON value that jsonb does not change."""
    return zlib.crc32(_canonical(stored).replace(b"-0.0", b"0.0"))


def format_notes(note: Note) -> str | None:
    """Returns the text to store, or None for an empty note."""
    if note == NO_NOTE:
        return None
    return msgspec.json.encode(note).decode()


def parse_notes(notes: str | None) -> Note:
    """Reads stored notes. Each further line is from a merged duplicate: see the SQL function `merged_notes`."""
    if notes is None:
        return NO_NOTE
    if "\n" not in notes:
        return _decode(notes)
    first, *merges = notes.split("\n")
    note = _decode(first or "{}")
    for starts, added in map(_decode_merge, merges):
        note = _appended(note, added, starts)
    return note


def notes_as_sent(notes: str | None) -> list[Note]:
    """Returns the note of each enqueue that a payload has been merged from."""
    first, *merges = (notes or "").split("\n")
    return [_decode(first or "{}"), *(added for _, added in map(_decode_merge, merges))]


def merged_notes(earlier: str | None, later: str | None, added: Any, merged: Any, rules: Any) -> str | None:
    """Returns the notes on a payload that was merged by these rules, like the SQL function."""
    if earlier is None and later is None:
        return None
    starts = _start_of(added, merged, rules)
    if any(isinstance(rule, dict) for rule in rules.values()):
        later = format_notes(msgspec.structs.replace(parse_notes(later), is_new=True))
    return f"{earlier or ''}\n[{msgspec.json.encode(starts).decode()},{later or '{}'}]"


def _start_of(added: Any, merged: Any, rules: Any) -> Any:
    """Returns the index of the first added item in a merged array, and 0 for a value that has replaced another.

    For a merged object, it returns the same for each field that was not kept as it was.
    """
    if isinstance(added, list):
        return len(merged) - len(added)
    if not (isinstance(added, dict) and isinstance(rules, dict)):
        return 0
    changed = (key for key, value in added.items() if value is not None or merged[key] is None)
    return {key: _start_of(added[key], merged[key], rules.get(key)) for key in changed}


def _appended(old: Note, new: Note, starts: Any) -> Note:
    """Returns the note on a merged value, given the result of `_start_of`."""
    if starts == 0:
        return msgspec.structs.replace(new, is_new=old.is_new or new.is_new)
    order, each = new.order, new.each
    has_root = any(one.type and "root" in one.parts for one in (old, new))
    if has_root and (isinstance(starts, int) or "root" not in starts):
        parts = {"root": _appended(old.part("root"), new.part("root"), starts)}
        extended = {"root"}
    elif isinstance(starts, int):
        parts = dict(old.parts)
        if old.each != each:
            parts = {str(index): old.part(index) for index in range(starts)}
        parts |= {str(int(index) + starts): one for index, one in new.parts.items()}
        extended = set()
    else:
        parts = old.parts | {key: _appended(old.part(key), new.part(key), start) for key, start in starts.items()}
        order, each = tuple(dict.fromkeys(old.order + order)), old.each
        extended = {key for key in (*old.changed, *new.changed, *new.rules) if starts.get(key) != 0}
    # The checksums are those of the separate lists, whose items their validators have converted once.
    converted = extended & (old.changed.keys() | new.changed.keys()) if old.type and new.type else ()
    return msgspec.structs.replace(
        new,
        order=order,
        parts=parts,
        each=each,
        changed=new.changed | dict.fromkeys(converted, ANY_VALUE),
        # The items keep their notes, but no sender has validated the merged list itself.
        rules={name: rule for name, rule in new.rules.items() if name not in extended - set(converted)},
        is_merged=True,
        checksum=None if old.checksum is None and new.checksum is None else ANY_VALUE,
        valid_as=None,
        is_required=old.is_required or new.is_required,
        is_new=old.is_new or new.is_new,
    )
