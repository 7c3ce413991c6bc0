"""Which of an app's defaults a task keeps."""

import pytest

from rota.worker.handlers.job_options import with_defaults


@pytest.mark.parametrize(
    ("options", "defaults"),
    [
        ({"at_most_once": True}, {"max_tries": 5, "retry": "backoff", "retry_on": KeyError, "compensate": True}),
        ({"max_tries": 2}, {"at_most_once": True}),
        ({"retry_on": KeyError}, {"at_most_once": True}),
        ({"compensate": True}, {"at_most_once": True}),
        ({"isolation": "thread"}, {"timeout_s": 60}),
        ({"timeout_s": 60}, {"isolation": "thread"}),
        ({"lease_s": 10}, {"heartbeat_s": 30}),
        ({"limit": 4}, {"limit": "cpu", "urgent_priority": 5}),
        ({}, {"on_failure": "alert"}),
    ],
)
def test_a_default_that_the_task_contradicts_is_dropped(options, defaults):
    assert with_defaults(options, defaults | {"keep_s": 9}, name="alert") == options | {"keep_s": 9}


@pytest.mark.parametrize(
    ("options", "defaults"),
    [
        ({"at_most_once": False}, {"max_tries": 5}),
        ({"max_tries": 1}, {"at_most_once": True}),
        ({"isolation": "process"}, {"timeout_s": 60}),
        ({"timeout_s": 60}, {"isolation": "process"}),
        ({"timeout_s": None}, {"isolation": "thread"}),
        ({"heartbeat_s": 3}, {"lease_s": 10, "queue": "bulk"}),
        ({"limit": "cpu"}, {"urgent_priority": 5}),
        ({}, {"limit": "cpu", "urgent_priority": 5, "on_failure": "other"}),
    ],
)
def test_a_default_that_fits_is_kept(options, defaults):
    assert with_defaults(options, defaults, name="alert") == options | defaults


def test_a_tasks_own_options_stay_even_if_they_contradict_each_other():
    options = {"at_most_once": True, "max_tries": 5, "urgent_priority": 1}
    assert with_defaults(options, {"max_tries": 2}, name="mail") == options
