"""Passes the conditions on payloads and metadata to `matches.sql`, and checks the values that it returns."""

import json
from collections.abc import Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from rota.model.ids import JobId
from rota.queue.monitor.fields import MISSING, FieldTest, FieldTests, Large
from rota.queue.monitor.search import Path
from rota.queue.payloads.comparison import parse_json

VALUE_CHARS_MIN: Final = 1000
"""How much of a stored value is read, beyond what is needed to compare it with the longest condition."""


class _Job(NamedTuple):
    id: JobId
    kind: str
    place: str
    state: str


class FieldQuery:
    """The parameters of `matches.sql` for these tests. Tasks whose jobs are read alike share a numbered plan.

    Attributes:
        mistakes: Those of the tests.
        parameters: Those about fields.
    """

    def __init__(self, tests: FieldTests) -> None:
        self._tests = tests
        self.mistakes = tests.mistakes
        self._numbers: dict[str, int] = {}
        self._paths: list[dict[tuple[bool, Path], int]] = []
        self._fields: list[dict[str, Any]] = []
        self._reads: list[dict[str, Any]] = []
        others = {"runners": tests.for_runners, "open": tests.for_open, "ended": tests.for_ended}
        plans: dict[str, Any] = {name: self._plan(of_payload) for name, of_payload in others.items()}
        plans["kinds"] = {kind: self._plan(of_payload) for kind, of_payload in tests.by_kind.items()}
        longest = max((len(json.dumps(field["as_text"])) for field in self._fields), default=0)
        self._chars = VALUE_CHARS_MIN + 2 * longest
        self.parameters = {
            "plans": json.dumps(plans),
            "fields": json.dumps(self._fields),
            "reads": json.dumps(self._reads),
            "chars": self._chars,
        }

    def _plan(self, of_payload: Sequence[FieldTest]) -> int:
        tests = [(True, test) for test in of_payload] + [(False, test) for test in self._tests.metadata]
        fields = [{"in_payload": in_payload, **_first_check(test)} for in_payload, test in tests]
        paths = list(dict.fromkeys((in_payload, path) for in_payload, test in tests for path in test.paths))
        identity = json.dumps([fields, paths])
        if identity not in self._numbers:
            plan = self._numbers[identity] = len(self._paths)
            self._paths.append({path: index for index, path in enumerate(paths)})
            self._fields += [{"plan": plan, **field} for field in fields]
            for index, (in_payload, path) in enumerate(paths):
                self._reads.append({"plan": plan, "number": index, "in_payload": in_payload, "path": path})
        return self._numbers[identity]

    def matches(self, row: Any) -> bool:
        """Returns whether a row of `matches.sql` meets the conditions. Raises `FilterError` if that is not clear."""
        job = _Job(row["id"], row["kind"], row["place"], row["state"])
        return self._tests.matches(job, partial(self._read, row, True), partial(self._read, row, False))

    def _read(self, row: Any, in_payload: bool, path: Path) -> Any:
        text = row["stored"][self._paths[row["plan"]][in_payload, path]]
        if text is None:
            return MISSING
        if len(text) >= self._chars:
            return Large(is_container=text.startswith(("{", "[")))
        return parse_json(text)


def _first_check(test: FieldTest) -> dict[str, Any]:
    """Returns what PostgreSQL needs to leave out the jobs that cannot meet a condition."""
    first, *others = test.places
    return {
        "path": first,
        "other_path": others[0] if others else None,
        "as_text": test.value.text,
        "as_json": test.value.as_json,
        "pattern": test.value.pattern,
        "keeps_missing": test.may_match_without_value or len(others) > 1,
        "telling_keys": test.telling_keys,
    }
