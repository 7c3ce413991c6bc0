"""What a worker stores about a task's parameters."""

import inspect
from dataclasses import dataclass, make_dataclass

from rota.queue.payloads.signatures import FIELDS_MAX, read_signature, signature_of_parameters


@dataclass
class Tree:
    label: str
    children: list[Tree]


def described(function, layout="rota"):
    parameters = inspect.signature(function, annotation_format=inspect.Format.FORWARDREF).parameters.values()
    return signature_of_parameters(function, parameters, layout)


def test_a_default_is_not_stored_because_it_may_be_a_secret():
    def charge(amount, token="sk_live_1234", options={"password": "hunter2"}): ...  # noqa: B006

    signature = described(charge)
    assert "sk_live" not in signature.as_json() and "hunter2" not in signature.as_json()
    assert read_signature(signature.as_json()) == signature
    assert [bool(field.default) for field in signature.root.fields.values()] == [False, True, True]


def test_a_recursive_or_large_type_is_cut():
    wide = make_dataclass("Wide", [(f"tree{number}", Tree) for number in range(FIELDS_MAX)])

    def grow(forest: wide): ...

    trees = described(grow).root.fields["forest"].fields
    assert trees["tree0"].fields["children"].each.is_cut and trees[f"tree{FIELDS_MAX - 1}"].is_cut
    assert len(described(grow).as_json()) < 20_000


def test_an_annotation_that_cannot_be_resolved_leaves_the_names_and_positions():
    def mail(user: "Missing", /, subject: 3 = "", *, lang="en"): ...  # noqa: F821

    signature = described(mail, "celery")
    assert (signature.positions, list(signature.root.fields)) == (("user", "subject"), ["user", "subject", "lang"])
    assert signature.is_closed
