"""A runner's progress report, none of which can be trusted."""

import json

import pytest

from rota.console.models.runner_progress import RunnerProgress, runner_progress


def output_of(tail):
    return runner_progress(json.dumps({"stage": "run", "outputTail": tail})).output


def test_a_report_may_have_fields_of_a_later_release():
    stored = '{"stage": "encode", "percent": 40, "detail": "pass 2", "later": 1}'
    assert runner_progress(stored) == RunnerProgress("encode", 40.0, "pass 2")


@pytest.mark.parametrize("stored", [None, "", "{", "[]", '{"fraction": 0.5}', '{"stage": "run", "percent": "half"}'])
def test_anything_else_is_no_progress(stored):
    assert runner_progress(stored) is None


def test_the_last_twelve_lines_of_output_are_shown():
    lines = [f"line {number}" for number in range(13)]
    assert output_of({"text": "\n".join(lines), "lines": 13}) == "\n".join(lines[1:])


@pytest.mark.parametrize("tail", [None, "text", {"text": "a"}])
def test_a_malformed_tail_leaves_the_report_without_output(tail):
    assert output_of(tail) == ""
