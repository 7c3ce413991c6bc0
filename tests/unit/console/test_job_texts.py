"""Finding the texts of jobs in a result."""

from dataclasses import dataclass
from uuid import UUID

from msgspec import Struct

from rota.console.job_texts import Owner, owners_in, rewritten
from rota.queue.job import State
from rota.queue.monitor.advice import Advice, Remedy

A, B, C = (UUID(int=number) for number in (1, 2, 3))


@dataclass(frozen=True)
class Step:
    name: str
    notes: tuple


class Job(Struct, frozen=True):
    id: UUID
    kind: str
    error: object
    steps: list = []


class Try(Struct, frozen=True):
    delivery_id: UUID
    response: str


def signed(owner, text):
    return f"{text}{owner.id.int}"


def test_a_text_belongs_to_the_nearest_record_that_names_a_job():
    page = {"jobs": [Job(B, "k", "e", [Step("s", ("n",))])], "error": "e", "title": "t", "log": [Try(C, "r")]}
    assert owners_in(page, Owner(A)) == {Owner(A), Owner(B), Owner(C, is_delivery=True)}
    assert rewritten(page, Owner(A), signed) == {
        "jobs": [Job(B, "k", "e2", [Step("s", ("n2",))])],
        "error": "e1",
        "title": "t",
        "log": [Try(C, "r3")],
    }
    assert page["jobs"][0].error == "e"


def test_a_value_without_texts_of_jobs_is_not_copied():
    value = [Step("s", ("n",)), Job(A, "k", State.DONE)]
    assert rewritten(value, None, signed) is value


def test_advice_keeps_its_remedies_except_those_that_quote_a_text():
    advice = Advice("Raise it", Remedy("job", id=B), Remedy("key_limit", key="k"))
    assert rewritten(Job(A, "k", advice), None, signed).error.remedies == advice.remedies[:1]
