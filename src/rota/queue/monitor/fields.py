"""Decides whether a job meets a filter's conditions on its arguments and metadata, or refuses to guess.

Both stores use it. PostgreSQL first leaves out the jobs whose values plainly differ, which only saves time.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from rota.errors import SettingsError
from rota.queue.failures import JobFailure
from rota.queue.job import ENDED, MESSAGE_KIND, State
from rota.queue.monitor.search import Path, PayloadMatch, SearchFilter
from rota.queue.payloads.comparison import EXAMPLES, Value, keys_of, parse_json, value_of
from rota.queue.payloads.signatures import Field, Signature, digest, path_key
from rota.settings import WEBHOOK_KIND

MISSING: Final = sentinel("MISSING")
"""What a `Reader` returns for a path that a document lacks."""
PLAIN: Final = Signature()
"""The signature of metadata, and of the payloads that no task's function takes."""

type Reader = Callable[[Path], Any]
"""Returns the value at a path of one job's payload or metadata, as `parse_json` does."""

_ADDED: Final = frozenset({"batch", "due_at", *JobFailure.__struct_fields__})
"""The fields that Rota adds to some payloads. A task need not take them."""
_HIDING: Final = {"args": "argsrepr", "kwargs": "kwargsrepr"}
"""The field that a Celery job has instead of arguments that it cannot show."""
_ENVELOPE: Final = frozenset({*_HIDING, *_HIDING.values(), "run_after", "queue_name"})
"""The top-level fields of the jobs of Django and Celery."""
_INSTEAD: Final = "Select the jobs by other conditions, such as their IDs or metadata"
_UNDECLARED: Final = (
    "may have it by position or as a default, and no worker has declared the task's parameters. Start one of its "
    "workers, filter in a process that has the task, or name only other tasks"
)


class FilterError(SettingsError):
    """A condition cannot be checked. `field` is `payload` or `metadata`."""

    def __init__(self, message: str, field: str = "payload") -> None:
        super().__init__(message)
        self.field = field


@dataclass(frozen=True, slots=True)
class Large:
    """Stands for a stored value that is too long to equal the condition's."""

    is_container: bool


@dataclass(frozen=True, slots=True)
class _Level:
    """One step of a condition's path: where a job may store that value, and what the task declares about it."""

    places: tuple[Path, ...]
    field: Field


class FieldTest:
    """One condition, for the jobs of one task.

    Args:
        match: The condition.
        signature: The task's, or None if it is not known.
        may_have_defaults: Whether a task without a signature is assumed to have code, and so maybe defaults.
        hides_unnamed: Whether the result must not depend on a positional argument whose name is not known.

    Attributes:
        value: The value to compare.
        places: Where a job may have it. The first that exists counts.
        is_declared: Whether the task names the argument.
        is_known: False if the task cannot take such an argument.
    """

    def __init__(
        self,
        match: PayloadMatch,
        signature: Signature | None,
        *,
        may_have_defaults: bool = True,
        hides_unnamed: bool = False,
    ) -> None:
        self._hides_unnamed = hides_unnamed
        self.match, self._signature, self._may_have_defaults = match, signature, may_have_defaults
        self._path = _named_path(match.path, signature or PLAIN)
        self._levels = _levels(self._path, signature)
        self.field = self._levels[-1].field
        self.places = self._levels[-1].places
        self.is_declared = self._path[0] in (signature or PLAIN).root.fields
        if signature is not None and signature.layout == "rota":
            # A task's only parameter can also take the whole payload, as a `JobFailure` does.
            self.places = tuple(dict.fromkeys((*self.places, match.path)))
        added = _ADDED if signature is None or signature.layout == "rota" else _ENVELOPE
        self.is_known = signature is None or not signature.is_closed or self.is_declared or self._path[0] in added
        self._is_unplaced = signature is not None and (
            self._path[0] in signature.unplaced
            or (signature.takes_unnamed and not self.is_declared and self._path[0] not in _ENVELOPE)
        )
        self.value = _value(match, self.field)

    @property
    def paths(self) -> list[Path]:
        """All paths that `check` may read."""
        paths = [*self.places, *(place for level in self._levels for place in level.places)]
        paths += [(name,) for name in self.telling_keys]
        if self._signature is None:
            paths.append(())
        return list(dict.fromkeys(paths))

    @property
    def may_match_without_value(self) -> bool:
        """Whether `check` may return anything but False for a job that has none of `places` and `telling_keys`."""
        if self._signature is None:
            return self._may_have_defaults
        return any(self._by_default(index) is not False for index in range(len(self._levels)))

    @property
    def telling_keys(self) -> tuple[str, ...]:
        """The top-level keys with which a job may have the value in a place that is not known."""
        if self._signature is None:
            return ("args", *_HIDING.values())
        hiding = self._hiding_keys()
        return (*hiding, "args") if self._is_unplaced else hiding

    @property
    def reads_unnamed(self) -> bool:
        """Whether it compares arguments of a Django or Celery task whose names are not known."""
        if self._signature is not None and self._signature.layout == "rota":
            return False
        return self._path[0] in ("args", *_HIDING.values())

    def misfit(self) -> str | None:
        """Returns why no value of the declared type meets the condition, if that is certain."""
        # Django and Celery do not check arguments against annotations.
        if self._signature is None or self._signature.layout != "rota":
            return None
        for depth, (level, key) in enumerate(zip(self._levels, self._path[1:], strict=False), 1):
            if level.field.is_closed and level.field.name_of(key) is None:
                fields = ", ".join(level.field.fields)
                return f"{'.'.join(self._path[:depth])} has no field {key!r}. Its fields: {fields}"
        name, field = ".".join(self._path), self.field
        if self.value.as_json == "null":
            return None
        if field.choices and all(self._compare(parse_json(choice)) is False for choice in field.choices):
            names = {value: member for member, value in field.members.items() if self.match.source == "typed"}
            return f"{name} is one of {', '.join(names.get(choice, choice) for choice in field.choices)}"
        if field.form is not None and not self.value.has_form(field.form):
            return f"{name} is a {field.form}. Write it like {EXAMPLES[field.form]}"
        return None

    def check(self, read: Reader) -> bool | str:
        """Returns whether a job meets the condition, or why that cannot be said."""
        stored = _first(read, self.places)
        if stored is not MISSING:
            return self._compare(stored)
        for index, level in enumerate(self._levels):
            stored = _first(read, level.places)
            if stored is MISSING:
                return self._without(index, read)
            if not _is_container(stored):
                break
        return False

    def _compare(self, stored: Any) -> bool | str:
        if isinstance(stored, Large):
            return False
        keys = keys_of(stored, self.field.type)
        return self._verdict(keys.__contains__)

    def _verdict(self, has_key: Callable[[str], bool]) -> bool | str:
        if any(map(has_key, self.value.keys)):
            return True
        return next((f"has {doubt}" for key, doubt in self.value.doubts.items() if has_key(key)), False)

    def _without(self, index: int, read: Reader) -> bool | str:
        """Checks a job that lacks a level of the path."""
        is_hidden = any(read((key,)) is not MISSING for key in self._hiding_keys())
        if index == 0 and is_hidden:
            return f"has arguments that are hidden, too large or not JSON. {_INSTEAD}"
        if self._signature is None:
            may_have_it = self._may_have_defaults or self._is_among(read(("args",)))
            return _UNDECLARED if may_have_it and _is_object(read(())) else False
        by_default = self._by_default(index)
        if index == 0 and self._is_unplaced and (by_default is not False or self._is_among(read(("args",)))):
            return f"may have it among the arguments that a function or decorator takes as *args. {_INSTEAD}"
        return by_default

    def _by_default(self, index: int) -> bool | str:
        field = self._levels[index].field
        if field.has_unknown_default:
            return f"leaves it to a default that is not known before the job runs. {_INSTEAD}"
        depth = len(self._levels) - 1 - index
        inner_paths = [place[len(place) - depth :] for place in self._levels[-1].places]
        digests = {one for path in inner_paths for one in field.default.get(path_key(path), ())}
        return bool(digests) and self._verdict(lambda key: digest(key) in digests)

    def _is_among(self, arguments: Any) -> bool:
        """Returns whether one of a job's positional arguments may have the value."""
        if isinstance(arguments, Large):
            return True
        if not isinstance(arguments, list):
            return False
        if self._hides_unnamed:
            return bool(arguments)
        candidates = [value_at(argument, self._path[1:]) for argument in arguments]
        return any(one is not MISSING and self._compare(one) is not False for one in candidates)

    def _hiding_keys(self) -> tuple[str, ...]:
        signature = self._signature
        if signature is None or (signature.layout == "celery" and self._is_unplaced):
            return tuple(_HIDING.values())
        is_argument = self._path[0] in signature.root.fields or not signature.is_closed
        if signature.layout != "celery" or not (is_argument or self._path[0] in _HIDING):
            return ()
        return tuple(dict.fromkeys(_HIDING[place[0]] for place in self._levels[0].places if place[0] in _HIDING))


class FieldTests:
    """The conditions of a filter on payloads and metadata.

    Args:
        wanted: The filter. Its own signatures take precedence.
        declared: The signatures that workers have stored.

    Attributes:
        mistakes: The error for each condition that looks mistaken. A store raises it if none of the jobs in
            `evidence` meets that condition, because a job from earlier code may have any value.

    Raises:
        FilterError: None of the filter's tasks has an argument that it names, or the argument is hidden.
    """

    def __init__(self, wanted: SearchFilter, declared: Mapping[str, Signature]) -> None:
        signatures = {MESSAGE_KIND: PLAIN, WEBHOOK_KIND: PLAIN, **declared, **(wanted.signatures or {})}
        if wanted.kinds:
            signatures = {kind: signatures[kind] for kind in wanted.kinds if kind in signatures}
        matches = wanted.payload
        self.metadata = [FieldTest(match, PLAIN) for match in wanted.metadata]
        test = partial(FieldTest, hides_unnamed=bool(wanted.hidden))
        self.by_kind = {kind: [test(match, one) for match in matches] for kind, one in signatures.items()}
        self.for_runners = [FieldTest(match, PLAIN) for match in matches]
        self.for_open = [test(match, None) for match in matches]
        # An ended job of a task that no worker declares is left over from code that has been removed.
        self.for_ended = [test(match, None, may_have_defaults=bool(wanted.kinds)) for match in matches]
        is_described = bool(wanted.kinds) and signatures.keys() >= set(wanted.kinds)
        if is_described:
            self._check_names(matches, signatures)
        if wanted.hidden:
            self._check_hidden({name.casefold() for name in wanted.hidden}, is_described=is_described)
        kinds = [kind for kind, one in signatures.items() if wanted.kinds or one is not PLAIN]
        self.mistakes: dict[PayloadMatch, FilterError] = {}
        for index, match in enumerate(matches):
            tests = [self.by_kind[kind][index] for kind in kinds]
            # Without a task, a program may mean one that nothing declares.
            is_judged = is_described or (not wanted.kinds and match.source == "typed")
            if reason := _mistake(match, tests if is_judged else []):
                self.mistakes[match] = FilterError(f"Invalid payload filter {match}: {reason}.")

    def _check_names(self, matches: Sequence[PayloadMatch], signatures: Mapping[str, Signature]) -> None:
        for index, match in enumerate(matches):
            if not any(tests[index].is_known for tests in self.by_kind.values()):
                tasks = " or ".join(dict.fromkeys(one.task or kind for kind, one in signatures.items()))
                names = ", ".join(dict.fromkeys(name for one in signatures.values() for name in one.root.fields))
                raise FilterError(
                    f"Invalid payload filter: {tasks} has no argument {match.path[0]!r}. "
                    f"Its arguments: {names or 'none'}."
                )

    def _check_hidden(self, hidden: set[str], *, is_described: bool) -> None:
        """An alias or a position must not confirm a guess of a hidden value."""
        tests = [test for some in self.by_kind.values() for test in some] + ([] if is_described else self.for_open)
        keys = {key for test in tests for place in test.places for key in place}
        if any(key.casefold() in hidden for key in keys) or any(test.reads_unnamed for test in tests):
            raise FilterError("The application hides this field, so it cannot be searched.")

    def of_payload(self, kind: str, place: str, state: str) -> list[FieldTest]:
        """Returns the tests for the payload of a job."""
        if place != "worker":
            return self.for_runners
        return self.by_kind.get(kind) or (self.for_ended if State(state) in ENDED else self.for_open)

    def matches(self, job: Any, payload: Reader, metadata: Reader) -> bool:
        """Returns whether a job, which has `id`, `kind`, `place` and `state`, meets all conditions.

        Raises:
            FilterError: That depends on a condition which cannot be checked in this job.
        """
        checks = [("payload", test, payload) for test in self.of_payload(job.kind, job.place, job.state)]
        checks += [("metadata", test, metadata) for test in self.metadata]
        error = None
        for what, test, read in checks:
            verdict = test.check(read)
            if verdict is False:
                return False
            if verdict is not True:
                message = f"Cannot check the {what} filter {test.match} in {job.kind}: job {job.id} {verdict}."
                error = error or FilterError(message, what)
        if error is not None:
            raise error
        return True


def evidence(wanted: SearchFilter, match: PayloadMatch) -> SearchFilter:
    """Returns the filter for all jobs of the same tasks and tenant that meet one of its conditions."""
    return SearchFilter(
        kinds=wanted.kinds,
        tenant=wanted.tenant,
        caller_tenant=wanted.caller_tenant,
        payload=(match,),
        signatures=wanted.signatures,
    )


def _mistake(match: PayloadMatch, tests: Sequence[FieldTest]) -> str | None:
    """Returns what is wrong with a condition, if it fits none of the tasks that take its argument."""
    if match.source == "typed" and match.value == "None":
        return 'write null for a missing value, or "None" for the text'
    reasons = [test.misfit() for test in tests if test.is_known]
    return reasons[0] if reasons and all(reasons) else None


def value_at(document: Any, path: Path) -> Any:
    """Returns the value at a path of a JSON document, or `MISSING`. A negative index counts from the end."""
    for key in path:
        if isinstance(document, dict) and key in document:
            document = document[key]
        elif isinstance(document, list) and key in map(str, range(-len(document), len(document))):
            document = document[int(key)]
        else:
            return MISSING
    return document


def _named_path(path: Path, signature: Signature) -> Path:
    """Returns a condition's path so that it begins with the name of an argument, if it stands for one."""
    arguments = signature.root.fields
    if path[0] in arguments:
        return path
    if signature.layout != "rota" and len(path) > 1:
        names = {("args", str(index)): name for index, name in enumerate(signature.positions)}
        names |= {("kwargs", name): name for name in arguments}
        if name := names.get((path[0], path[1])):
            return (name, *path[2:])
    if signature.only is not None and arguments[signature.only].name_of(path[0]):
        return (signature.only, *path)
    return path


def _levels(path: Path, signature: Signature | None) -> list[_Level]:
    name, *rest = path
    keys, field = (signature or PLAIN).root.part(name)
    places: list[Path] = [(key,) for key in keys]
    if signature is None:
        places.append(("kwargs", name))
    elif signature.layout != "rota" and (name in signature.root.fields or name not in _ENVELOPE):
        places = [("kwargs", name)]
        if name in signature.positions:
            places.insert(0, ("args", str(signature.positions.index(name))))
    levels = [_Level(tuple(places), field)]
    for part in rest:
        keys, field = field.part(part)
        levels.append(_Level(tuple((*place, key) for place in levels[-1].places for key in keys), field))
    return levels


def _value(match: PayloadMatch, field: Field) -> Value:
    member = field.members.get(match.value) if match.source == "typed" else None
    if member is None:
        return value_of(match.value, match.source)
    stored = json.loads(member)
    return value_of(str(stored), "text" if isinstance(stored, str) else "number")


def _first(read: Reader, places: Sequence[Path]) -> Any:
    return next((value for value in map(read, places) if value is not MISSING), MISSING)


def _is_container(stored: Any) -> bool:
    return stored.is_container if isinstance(stored, Large) else isinstance(stored, dict | list)


def _is_object(stored: Any) -> bool:
    return _is_container(stored) and not isinstance(stored, list)
