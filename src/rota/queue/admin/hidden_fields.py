"""The one mask for `console_hidden_fields`, which the console, its API and Django's admin use.

`HiddenFields` knows the names, `PayloadMask` also a task's parameters, and `JobMask` also the values of one job. The
masks in a payload are numbered, so that a value follows its mask when a person edits the payload.
"""

import copy
import json
import re
from collections.abc import Collection, Iterable, Iterator
from typing import Final
from uuid import UUID

from rota.errors import PayloadError
from rota.model.ids import JobId
from rota.queue.admin.json_text import Span, decoded, members, named, outermost, replaced, scalars
from rota.queue.admin.quotes import CUT_TEXT_CHARS_MIN, MASK, NOT_EXAMINED, Quotes
from rota.queue.payloads.codec import SEALED
lazy from rota.queue.monitor.search import PayloadMatch
lazy from rota.queue.payloads.signatures import Field, Signature

_MASK: Final = re.compile(r'(?<!\\)"\(hidden \d+\)"')
_REPRS: Final = ("argsrepr", "kwargsrepr")
"""The texts that a Celery job has instead of arguments that it cannot show."""
_LITERAL: Final = re.compile(r"""'((?:[^'\\]|\\.)*+)'(\s*:)?|"((?:[^"\\]|\\.)*+)"(\s*:)?|(\d[\d.]*)""")
"""A string or a number in such a text."""


class HiddenFields:
    """The names of the fields to hide, besides the sealed one. They match at any depth and in any letter case."""

    def __init__(self, names: Iterable[str] | None = None, *, sealed: bool = True) -> None:
        self.names = frozenset(name.casefold() for name in (*(names or ()), *[SEALED] * sealed))

    @property
    def chosen(self) -> tuple[str, ...]:
        """The names that the application hides, in lower case."""
        return tuple(sorted(self.names - {SEALED}))

    def __contains__(self, name: str) -> bool:
        return name.casefold() in self.names

    def mask(self, text: str) -> str:
        """Replaces the hidden values in JSON text, or in its beginning, with `"(hidden 1)"`, `"(hidden 2)"`, …"""
        return _numbered(text, self.find(text))

    def values(self, text: str) -> list[str]:
        """Returns the strings and numbers in the hidden fields of JSON text."""
        return _values(text, self.find(text))

    def is_tested_by(self, match: PayloadMatch) -> bool:
        """Returns whether a search with this condition would confirm a guess of a hidden value."""
        # A condition can also compare a whole object, as text.
        return any(key in self for key in match.path) or bool(self.find(match.value))

    def find(self, text: str) -> list[Span]:
        """Returns where the hidden fields are in JSON text."""
        if not self.names:
            return []
        folded = text.casefold()
        # The sealed field's name has no character with a short escape.
        escape = "\\u00" if self.names == {SEALED} else "\\"
        if escape not in text and not any(name in folded for name in self.names):
            return []
        return list(named(text, self.names))


NOTHING_HIDDEN: Final = HiddenFields(sealed=False)


class PayloadMask:
    """Masks the payloads of one task, and puts the values back into a payload that a person has edited.

    Besides the hidden fields and their aliases, it hides the positional arguments that have such a name or no known
    name, and each other value that quotes a hidden one.

    Args:
        hidden: The names.
        signature: The task's parameters, or None if no worker has declared them.
    """

    def __init__(self, hidden: HiddenFields, signature: Signature | None) -> None:
        aliases = () if signature is None else _aliases(signature.root, hidden)
        self.fields = HiddenFields([*hidden.names, *aliases], sealed=False)
        self._signature = signature

    def mask(self, text: str, quotes: Quotes | None = None) -> str:
        """Masks a payload. For its beginning, pass the `quotes` of the whole."""
        return _numbered(text, self._all(text, quotes))

    def values(self, text: str) -> list[str]:
        """Returns the hidden strings and numbers of a payload."""
        return _values(text, self._find(text))

    def hides_any(self, names: Collection[str | None]) -> bool:
        """Returns whether one of the names that the table `removed_fields` has for a job may be a hidden field."""
        if None in names:
            return True
        known = {form for name in names if name for form in (name, decoded(f'"{name}"'))} - {SEALED}
        if any(name in self.fields for name in known) or {"payload", "args"} <= known:
            return True
        if "args" not in known and known.isdisjoint(_REPRS):
            return False
        if self._signature is not None and self._signature.layout == "rota":
            return False
        positions = () if self._signature is None else self._signature.positions
        shown = {f"args[{index}]" for index, name in enumerate(positions) if name not in self.fields}
        return any(name in _REPRS or name.startswith("args[") for name in known - shown)

    def restore(self, text: str, original: str) -> str:
        """Replaces each mask in an edited payload with the value that it stands for in the payload `original`.

        Raises:
            PayloadError: A mask stands for nothing, or the edit could reveal its value, as moving it to a field of
                another name would. Or the sealed field has a new value.
        """
        if not self.fields.chosen and not self.fields.find(text):
            return text
        values = {
            (span.name, _mask(number)): original[span.start : span.end]
            for number, span in enumerate(self._all(original), start=1)
        }
        masks = [span for span in scalars(text) if _MASK.fullmatch(text, span.start, span.end)]
        spans = outermost([*self._find(text), *masks])
        found = [(span, values.get((span.name, text[span.start : span.end]))) for span in spans]
        known = [(span, value) for span, value in found if value is not None]
        if stray := _MASK.search(replaced(text, [(span, "null") for span, _ in known])):
            raise PayloadError(
                f"The mask {stray[0]} stands for no hidden value here. Type the value, or leave the mask in its field "
                "of a job of the same task and tenant."
            )
        sealed = {value for (name, _), value in values.items() if name == SEALED}
        if any(one.name == SEALED and (value or text[one.start : one.end]) not in sealed for one, value in found):
            raise PayloadError(f"Only the application can set the field {SEALED}. Leave it as it was, or remove it.")
        restored = replaced(text, known)
        still_hidden = {(span.name, restored[span.start : span.end]) for span in self._all(restored)}
        for span, value in known:
            if (span.name, value) not in still_hidden:
                raise PayloadError(
                    f"The mask {text[span.start : span.end]} stands for a value that quotes a hidden field, which you "
                    "have changed or removed. Type that value too."
                )
        return restored

    def _all(self, text: str, quotes: Quotes | None = None) -> list[Span]:
        found = self._find(text)
        if quotes is None:
            quotes = Quotes(_values(text, found))
        if not quotes:
            return found
        quoting = [span for span in scalars(text) if _without_quotes(text, span, quotes) is not None]
        return outermost([*found, *quoting])

    def _find(self, text: str) -> list[Span]:
        found = self.fields.find(text)
        if not self.fields.chosen or "args" not in text:
            return found
        arguments = list(self._arguments(text, 0, self._signature))
        for span in members(text):
            if span.name == "payload":  # An `on_failure` job has the payload of another task there.
                arguments += self._arguments(text, span.start, None)
        return outermost([*arguments, *found])

    def _arguments(self, text: str, start: int, signature: Signature | None) -> Iterator[Span]:
        """Finds the hidden arguments of a Django or Celery task that have no key."""
        if signature is not None and signature.layout == "rota":
            return
        names = () if signature is None else signature.positions
        shown = {str(index) for index, name in enumerate(names) if name not in self.fields}
        for span in members(text, start):
            if span.name in _REPRS:
                yield span
            elif span.name == "args" and text.startswith("[", span.start):
                hidden = (one for one in members(text, span.start) if one.name not in shown)
                yield from (one._replace(name=f"args[{one.name}]") for one in hidden)


class JobMask:
    """Masks everything that one job has stored, including the texts that quote its hidden values.

    Args:
        task: The mask of its task.
        payload: Its whole payload, or None if that is too large to read.
        others: Its other JSON values, such as the result and the metadata, or None if they are not all known.

    Attributes:
        values: Its hidden values, or None if they are not all known, which hides every text.
        failed_job: The job whose failure its payload reports, as that of an `on_failure` job does.
    """

    def __init__(self, task: PayloadMask, payload: str | None = "", others: Iterable[str] | None = ()) -> None:
        self._task = task
        self.failed_job = reported_job(payload or "")
        self._may_report = payload is None or self.failed_job is not None
        self.values = None if payload is None else task.values(payload)
        self._in_payload = self._quotes = Quotes(self.values)
        self._add(None if others is None else [value for text in others for value in task.fields.values(text)])

    def quoting(self, values: list[str] | None) -> JobMask:
        """Returns a mask that also knows the hidden values of the jobs whose errors this one may quote."""
        mask = copy.copy(self)
        mask._add(values)
        return mask

    def _add(self, values: list[str] | None) -> None:
        if values is None or self.values is None:
            self.values, self._quotes = None, Quotes(None)
        elif values:
            self.values = [*self.values, *values]
            self._quotes = Quotes(self.values)

    def payload(self, text: str) -> str:
        """Masks the job's payload, or its beginning."""
        return self.report(self._task.mask(text, self._in_payload))

    def report(self, text: str) -> str:
        """Masks the failed job's error in a payload that reports one."""
        return self.errors(text) if self._may_report else text

    def errors(self, text: str) -> str:
        """Masks the fields named `error` in JSON text."""
        return self._masked(text, (span for span in scalars(text) if span.name == "error"))

    def json(self, text: str) -> str:
        """Masks any other JSON text of the job, or its beginning."""
        text = self._task.fields.mask(text)
        return self._masked(text, scalars(text, keys=True))

    def _masked(self, text: str, spans: Iterable[Span]) -> str:
        if not self._quotes:
            return text
        found = [(span, _without_quotes(text, span, self._quotes)) for span in spans]
        short = [(span, MASK if new == NOT_EXAMINED else new) for span, new in found if new is not None]
        return replaced(text, [(span, json.dumps(new, ensure_ascii=False)) for span, new in short])

    def text(self, text: str) -> str:
        """Masks the quotes in a text, such as an error or a key."""
        return self._quotes.mask(text, is_cut=len(text) >= CUT_TEXT_CHARS_MIN)

    def response(self, text: str) -> str:
        """Masks a text that may be JSON with hidden fields of its own."""
        return self.text(self._task.fields.mask(text))


def reported_job(text: str, start: int = 0) -> JobId | None:
    """Returns the job whose error the JSON object at `start` has, like an `on_failure` job's payload or an alert."""
    if '"fingerprint"' not in text:
        return None
    fields = {span.name: span for span in members(text, start)}
    if not {"job_id", "error", "fingerprint"} <= fields.keys():
        return None
    try:
        return JobId(UUID(decoded(text[fields["job_id"].start : fields["job_id"].end])))
    except ValueError:
        return None


def alerted_job(body: str) -> JobId | None:
    """Returns the job whose error a webhook event has, if it is one of Rota's alerts."""
    fields = {span.name: span for span in members(body)} if '"rota.' in body else {}
    if "type" not in fields or "data" not in fields or not body.startswith('"rota.', fields["type"].start):
        return None
    return reported_job(body, fields["data"].start)


def _without_quotes(text: str, span: Span, quotes: Quotes) -> str | None:
    """Returns a string or a number with its quotes masked, or None if it has none."""
    if _MASK.fullmatch(text, span.start, span.end):
        return None
    value = decoded(text[span.start : span.end])
    masked = quotes.mask(value, is_cut=span.end == len(text))
    return None if masked == value else masked


def _values(text: str, spans: Iterable[Span]) -> list[str]:
    values = []
    for span in spans:
        part = text[span.start : span.end]
        if span.name in _REPRS:
            literals = _LITERAL.findall(decoded(part))
            values += [single or double or number for single, key, double, key2, number in literals if not key + key2]
        elif span.name != SEALED:
            values += [decoded(part[one.start : one.end]) for one in scalars(part)]
    return values


def _aliases(field: Field, hidden: HiddenFields) -> Iterator[str]:
    """Returns all keys of the fields that have a hidden name or alias."""
    for name, part in field.fields.items():
        keys = [key for key in (name, *part.aliases) if not key.isdecimal()]
        if any(key in hidden for key in keys):
            yield from keys
        yield from _aliases(part, hidden)
    if field.each is not None:
        yield from _aliases(field.each, hidden)


def _numbered(text: str, spans: Iterable[Span]) -> str:
    return replaced(text, [(span, _mask(number)) for number, span in enumerate(spans, start=1)])


def _mask(number: int) -> str:
    return f'"(hidden {number})"'
