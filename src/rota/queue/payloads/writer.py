"""The rule for stored values: a value arrives equal and of the same type, or its sender gets an error.

A value is encoded, and `survey` notes what its JSON cannot show. That is all, unless it has a class with code of its
own, such as a pydantic model. It is then validated once, and only if that returns another value does `revalidation`
look for the cause. See docs/adr/0029-stored-values.md.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from operator import contains
from typing import Any, Final

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads.adapters import adapter_of
from rota.queue.payloads.classes import BEING_SENT, has_local_part
from rota.queue.payloads.codec import encode, parts, short_path, to_json, to_json_as_input
from rota.queue.payloads.decoders import INVALID, decoder_of, needs_pydantic, takes_as_it_is
from rota.queue.payloads.dict_order import note_on_keys
from rota.queue.payloads.losses import REASONS, Unrestored, find_loss, refusal
from rota.queue.payloads.note import NO_NOTE, Note
from rota.queue.payloads.noted import decoder, noted, whole_note
from rota.queue.payloads.plans import ANY, Plan
from rota.queue.payloads.revalidation import Revalidation, arrives
from rota.queue.payloads.scalars import ATOMS, are_equal
from rota.queue.payloads.survey import Survey

type Encode = Callable[..., str]
"""`encode`, with the limits of the place where a value is stored."""

_SMALL_ITEMS_MAX: Final = 32
_REFUSED: Final = "has fields that its class {} refuses: correct them, or send the input of the class as a dict"


@dataclass(frozen=True, slots=True)
class Use:
    """What a value is stored as.

    Attributes:
        in_jsonb: Whether its column has the type jsonb instead of text.
        refused: The losses for which its sender gets an error. The reader gets a stand-in for the others.
        is_finished: Whether it is the result of finished work, which is kept even if it is invalid.
        is_final: Whether a run uses it at once, so that every replay must get the same.
        is_required: Whether its reader is the same program, which must therefore have its classes.
        as_input: The option of `encode` that is tried first.
        checks_keys: Whether a dict is refused if it has a key that its declared class lacks.
        checks_json: Whether plain JSON is validated too. Otherwise it is input, which only its reader validates.
    """

    in_jsonb: bool
    refused: frozenset[str] = frozenset(REASONS)
    is_finished: bool = False
    is_final: bool = False
    is_required: bool = False
    as_input: bool = False
    checks_keys: bool = False
    checks_json: bool = False


PAYLOAD: Final = Use(in_jsonb=True, checks_keys=True)
ARGUMENT: Final = Use(in_jsonb=True, checks_keys=True, checks_json=True, is_required=True)
SIGNAL: Final = Use(in_jsonb=False, as_input=True)
"""Also a message, and metadata."""
STEP_RESULT: Final = Use(
    in_jsonb=False, refused=frozenset({"secret"}), is_finished=True, is_final=True, is_required=True
)
JOB_RESULT: Final = Use(in_jsonb=True, refused=frozenset({"collision"}), is_finished=True)


class Unreadable(PayloadError):
    """The declared type refuses a value, whose JSON text with its notes is `text`."""

    text: str


def write(value: Any, plan: Plan, use: Use, *, what: str, encode: Encode = encode) -> str:
    """Returns the JSON text of a value with its notes.

    Raises:
        PayloadError: It cannot be stored, or would not arrive. The error has the path of the part.
    """
    if _is_simple(value, plan, use):
        text = encode(value, what=what, is_small=True)
        has_order = use.in_jsonb and type(value) is dict and len(value) > 1
        return noted(text, note_on_keys(tuple(value))) if has_order else text

    drafts = []
    for draft in _drafts(value, plan, use, what, encode):
        if draft.is_exact():
            return draft.finished()
        drafts.append(draft)
    errors = []
    for draft in drafts:
        draft.revalidate()
    # A loss is worse than a value that finished work could not validate.
    for draft in sorted(drafts, key=lambda one: (one.survey.has_losses, not one.is_readable())):
        try:
            return draft.finished()
        except PayloadError as error:
            errors.append(error)
    raise errors[0]


def _is_simple(value: Any, plan: Plan, use: Use) -> bool:
    """Returns whether a value is one of the usual small ones, which need neither a survey nor validation."""
    cls = type(value)
    if cls is plan.cls and (flat := plan.flat_fields) is not None:
        values_of, allowed = flat
        types = list(map(type, values_of(value)))
        return len(types) == len(allowed) and all(map(contains, allowed, types, strict=True))
    if (plan is not ANY and use.checks_json) or plan.runs_code:
        return False
    if cls in (dict, list) and len(value) > _SMALL_ITEMS_MAX:
        return False
    if cls is dict:
        has_known_keys = plan.keeps_json or (plan.flat_fields is not None and value.keys() <= plan.by_key.keys())
        return has_known_keys and _is_flat(value)
    return cls in ATOMS or (cls is list and plan.keeps_json and ATOMS.issuperset(map(type, value)))


def write_result(value: Any) -> str:
    """Returns the JSON text of a job's result with its notes. The reader chooses the type."""
    return write(value, ANY, JOB_RESULT, what="result")


def encode_output(value: Any, encode: Encode = encode, *, what: str) -> str:
    """Returns the JSON text of an event or a stream item, which is read as JSON. It refuses keys that collide."""
    text = encode(value, what=what)
    if type(value) not in ATOMS and not (type(value) is dict and _is_flat(value)):
        survey = Survey(in_jsonb=False)
        note = survey.note(value, ANY)
        if survey.has_losses:
            _refuse_losses(note, text, JOB_RESULT, what)
    return text


def check_keys(text: str, plan: Plan) -> None:
    """Raises `PayloadError` if JSON text has a key that the class which it is meant for lacks."""
    survey = Survey(in_jsonb=False, checks_keys=True)
    note = survey.note(msgspec.json.decode(text), plan)
    if survey.has_losses:
        _refuse_losses(note, text, PAYLOAD, "payload")


class _Draft:
    """One JSON form of a value, and the notes on it."""

    def __init__(self, value: Any, plan: Plan, use: Use, what: str, text: str, *, as_input: bool) -> None:
        self._value = value
        self._plan = plan
        self._use = use
        self._what = what
        self._text = text
        self._as_input = as_input
        self._again: Any = INVALID
        self._is_valid_as_sent = False
        self._error: PayloadError | None = None
        # Nothing has to read a job's result, so the code of its classes runs only if it may have lost data.
        self._survey(in_full=False, is_validated=use is not JOB_RESULT)

    def _survey(self, *, in_full: bool, is_validated: bool = True) -> None:
        self.survey = Survey(
            in_jsonb=self._use.in_jsonb,
            as_input=self._as_input,
            in_full=in_full,
            checks_keys=self._use.checks_keys,
            is_validated=is_validated,
        )
        self._note = self.survey.note(self._value, self._plan)

    def is_exact(self) -> bool:
        """Returns whether the survey's notes suffice."""
        survey, plan = self.survey, self._plan
        is_unchecked = plan is ANY or (survey.is_json and not self._use.checks_json)
        if survey.is_json and not is_unchecked and takes_as_it_is(plan, self._value):
            return True
        may_change = survey.has_code or survey.has_doubts or needs_pydantic(plan)
        # A time in a string may pass, so the note says that the annotation has accepted it.
        may_expire = plan.runs_code and not (plan.record_classes or self._use.is_finished)
        if may_expire or not is_unchecked:
            try:
                self._again = decoder_of(plan)(self._text)
            except Exception:
                return is_unchecked
            self._is_valid_as_sent = (may_change or plan.runs_code) and are_equal(self._again, self._value)
        if not (survey.is_validated or survey.has_doubts):
            return True
        if not (survey.trusts_eq and survey.is_validated) and may_change:
            return False
        if self._is_valid_as_sent:
            return True
        if needs_pydantic(plan):
            return False  # The form that pydantic has written may lack a part.
        # The declared type has validated the models that it names.
        is_validated = not may_change and not survey.has_undeclared
        return is_validated or all(self._returns_equal(column, may_change) for column in survey.to_validate)

    def _returns_equal(self, records: Sequence[Any], compares: bool) -> bool:
        """Returns whether their own class accepts the JSON of some records, and with `compares`, returns equal ones."""
        try:
            decode = decoder_of(ANY.of(type(records[0])))
            if records[0] is self._value:
                again = [decode(self._text)]
            else:
                again = list(map(decode, map(to_json_as_input if self._as_input else to_json, records)))
        except Exception:
            return False
        return not compares or are_equal(again, list(records))

    def revalidate(self) -> None:
        """Writes the notes that say what validation must not change, and what is lost."""
        self._survey(in_full=True)
        with BEING_SENT.set(self.survey.kinds):
            self._read_back()

    def _read_back(self) -> None:
        walk = Revalidation(self.survey, is_finished=self._use.is_finished, ignores_clock=self._use is SIGNAL)
        self._note = walk.note(self._note, self._value, msgspec.json.decode(self._text), self._again, self._plan)
        try:
            got = decoder(self._plan, catches_all=True)(self._noted())
        except PayloadError as error:
            self._error = self._unreadable(error, walk.refused)
        else:
            # Outside records, only a serializer in the annotation can lose data. Its validators may convert the value.
            if needs_pydantic(self._plan) and not self._plan.converts and not arrives(self._value, got, self._plan):
                self._note = self.survey.lost("changed")

    def is_readable(self) -> bool:
        """Returns whether the reader accepts the revalidated value."""
        return self._error is None

    def finished(self) -> str:
        """Returns the text with its notes, or raises `PayloadError`."""
        if self.survey.has_losses:
            _refuse_losses(self._note, self._text, self._use, self._what)
        if self._error is not None and not self._use.is_finished:
            raise self._error
        text = self._noted()
        if self._use is ARGUMENT and any(map(has_local_part, self.survey.kinds)):
            _refuse_local_classes(text, self._plan, self._what)
        return text

    def _noted(self) -> str:
        if self._note is NO_NOTE and not self._is_valid_as_sent:
            return self._text
        valid_as = self._plan if self._is_valid_as_sent and not self._plan.has_serializer else None
        note = whole_note(
            self._note,
            self.survey,
            self._text,
            valid_as=valid_as,
            is_final=self._use.is_final,
            is_required=self._use.is_required,
        )
        is_declared = type(self._value) is self._plan.cls and self._use.checks_keys
        if is_declared and not (note.parts or note.unset) and note == Note(type=note.type):
            return self._text
        return noted(self._text, note)

    def _unreadable(self, error: PayloadError, refused: Any) -> Unreadable:
        path = error.path
        if refused is not None and self._plan is ANY:
            path = next((at for at, part in parts(self._value) if part is refused), "$")
            reason = _REFUSED.format(type(refused).__name__)
        else:
            after_path = str(error).partition(f"{short_path(path)}: ")[2]
            expected = "cannot be read by its own class" if self._plan is ANY else "does not fit the task's type"
            reason = f"{expected}: {(after_path or str(error)).rstrip('.')}"
        unreadable = Unreadable(f"The {self._what} would not arrive unchanged: {short_path(path)} {reason}.", path=path)
        unreadable.text = self._noted()
        return unreadable


def _drafts(value: Any, plan: Plan, use: Use, what: str, encode: Encode) -> Iterator[_Draft]:
    """Yields the distinct JSON forms of a value, the usual one first. Raises `PayloadError` if it has none."""
    errors = []
    texts = []
    for form, as_input in _forms(value, plan, use):
        try:
            text = encode(form, what=what, as_input=as_input)
        except PayloadError as error:
            if not needs_pydantic(plan):
                raise
            errors.append(error)
            continue
        if text not in texts:
            texts.append(text)
            yield _Draft(value, plan, use, what, text, as_input=as_input)
    if not texts:
        raise errors[-1]


def _forms(value: Any, plan: Plan, use: Use) -> Iterator[tuple[Any, bool]]:
    if needs_pydantic(plan):
        yield from ((form, True) for form in adapter_of(plan).dumps(value))
    yield value, use.as_input
    # The usual dump of a pydantic model has computed fields and aliases, which its class may not read.
    if use is not JOB_RESULT:
        yield value, not use.as_input


def _refuse_losses(note: Note, text: str, use: Use, what: str) -> None:
    loss = find_loss(note, msgspec.json.decode(text), use.refused)
    if loss is not None:
        raise refusal(what, *loss)


def _refuse_local_classes(text: str, plan: Plan, what: str) -> None:
    """Raises `PayloadError` if a reader with this plan cannot tell which class a part has."""
    for path, part in parts(decoder(plan, catches_all=True)(text)):
        if isinstance(part, Unrestored):
            raise refusal(what, path, "local")


def _is_flat(value: dict[Any, Any]) -> bool:
    """Returns whether this is a dict of JSON scalars: the most common payload."""
    for key, item in value.items():  # noqa: SIM110 - all() takes twice as long
        if type(key) is not str or type(item) not in ATOMS:
            return False
    return True
