"""Follow-ups are split around their job's completion, so that all keys are locked in one order."""

import pytest

from rota.queue.arguments.key_order import has_keys, split_follow_ups
from rota.queue.conditions import Conditions
from rota.queue.job import NewJob, open_key, queued_key


def follow_ups(keys, make_key=queued_key):
    """Returns a job for each character, which is its name and its key. A dash has no key."""
    return [NewJob(key, dedupe=None if key == "-" else make_key(key)) for key in keys]


def split(jobs, *, key="m", scope, requeued=False):
    groups = split_follow_ups(jobs, key=key, scope=scope, requeued=requeued)
    return tuple("".join(job.kind for job in group) for group in groups)


def test_one_key_is_enough_to_make_an_enqueue_wait():
    assert [has_keys(follow_ups(keys)) for keys in ("", "--", "-a")] == [False, False, True]


@pytest.mark.parametrize(
    ("key", "scope", "requeued"), [(None, None, True), ("m", "queued", False), ("m", "forever", True)]
)
def test_a_completion_that_locks_no_key_comes_first(key, scope, requeued):
    assert split(follow_ups("za"), key=key, scope=scope, requeued=requeued) == ("", "za")


@pytest.mark.parametrize(
    ("keys", "groups"), [("b-a", ("b-a", "")), ("z-ba", ("ba", "z-")), ("ma", ("a", "m")), ("z", ("", "z"))]
)
def test_a_requeued_job_takes_its_key_between_the_lower_and_the_higher_ones(keys, groups):
    assert split(follow_ups(keys), scope="queued", requeued=True) == groups


@pytest.mark.parametrize(("keys", "groups"), [("z-a", ("z-a", "")), ("zm-a", ("a", "zm-"))])
def test_a_job_with_an_open_key_completes_last_unless_a_follow_up_reuses_the_key(keys, groups):
    assert split(follow_ups(keys, open_key), scope="open") == groups


def test_the_same_key_in_another_scope_is_ordered_by_the_name_of_the_scope():
    assert split(follow_ups("m", open_key), scope="queued", requeued=True) == ("m", "")
    assert split(follow_ups("m", queued_key), scope="open") == ("m", "")


def test_follow_ups_with_an_order_key_are_not_split_by_their_unique_keys():
    jobs = [NewJob(key, dedupe=open_key(key), conditions=Conditions(order_key="k")) for key in "ma"]
    assert split(jobs, scope="open") == ("", "ma")
