"""A progress report remembers its step without storing it among its values."""

from rota.queue.payloads.codec import encode
from rota.queue.progress import Progress, step_of


def test_a_report_before_the_first_step_differs_from_no_report():
    assert step_of(Progress({}, 0)) == 0
    assert step_of(None) is None


def test_a_value_named_step_is_not_the_step_of_the_report():
    report = Progress({"step": "copy"}, 3)
    assert step_of(report) == 3
    assert encode(report) == '{"step":"copy"}'
    assert step_of({"step": 3}) is None
