"""What the table of enqueue options yields: refusals, labels and the fields of structs."""

from types import SimpleNamespace

import msgspec
import pytest

from rota.model.stored_options import LABELLED, labelled, refused_by, with_fields


@pytest.mark.parametrize(
    ("way", "values", "refused"),
    [
        ("then", ["priority", "order_key", "parent_id"], []),
        ("then", ["dedupe_key", "dedupe_scope"], ["dedupe"]),
        ("then", ["after", "dedupe_window_s"], ["dedupe", "after"]),
        ("schedule", ["delay_s", "parent_id", "queue"], ["delay_s", "parent"]),
        ("tenant", ["key_rate_s", "trace", "after"], ["metadata", "key_limit"]),
    ],
)
def test_a_way_to_enqueue_refuses_an_option_by_any_of_its_columns_or_inputs(way, values, refused):
    assert refused_by(way, dict.fromkeys(values, "given")) == refused


def job(**options):
    return SimpleNamespace(**dict.fromkeys(LABELLED) | options)


def test_displays_show_only_the_labelled_options_that_a_job_has():
    assert labelled(job(priority=5)) == []
    assert labelled(job(order_key="account:7", timeout_s=31_536_000.0)) == [
        ("timeout", "31536000 s for each try"),
        ("order key", "account:7"),
    ]


class Form(msgspec.Struct):
    """A form."""

    priority: int = 7


def test_a_struct_gets_an_optional_field_for_each_option_that_it_lacks():
    extended = with_fields(["priority", "max_tries", "queue"])(Form)
    assert msgspec.to_builtins(extended()) == {"priority": 7, "max_tries": None, "queue": None}
    assert msgspec.convert({"max_tries": 3, "queue": None}, extended).max_tries == 3
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({"max_tries": "3"}, extended)


def test_a_required_field_must_be_given_but_may_be_none():
    extended = with_fields({"note": str}, required=True)(Form)
    assert msgspec.convert({"note": None}, extended).note is None
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({}, extended)


def test_the_extended_struct_keeps_its_name_and_its_docstring():
    extended = with_fields(["queue"])(Form)
    assert (extended.__module__, extended.__name__, extended.__doc__) == (__name__, "Form", "A form.")
