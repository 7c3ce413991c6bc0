"""The arguments of an enqueue become a `NewJob`, or an error before anything is sent."""

from datetime import UTC, datetime, timedelta
from enum import StrEnum
from types import SimpleNamespace

import pytest
from msgspec import structs

from rota.errors import BatchNotFound, EnqueueError, JobNotFound, PayloadError
from rota.queue.arguments.validation import DELAY_S_MAX
from rota.queue.conditions import Conditions, KeyLimit
from rota.queue.job import Enqueued, NewJob, debounce_key, open_key, throttle_key
from rota.queue.new_job import (
    NO_TENANT,
    KindRules,
    batch_id_of,
    build_job,
    checked,
    checked_follow_up,
    expired_job,
    following,
    inheriting,
    job_id_of,
    key_of,
    values_of,
    with_tenant,
)
from tests.unit.queue.stored_job import NOW, A, B

Name = StrEnum("Name", ["ACME"])


def running(tenant, pausing_job=None):
    return SimpleNamespace(lease=SimpleNamespace(job_id=A), tenant=tenant, _pausing_job=pausing_job)


@pytest.mark.parametrize(
    ("options", "fields"),
    [
        ({}, {}),
        ({"priority": -5, "max_tries": 2, "timeout_s": 9}, {"priority": -5, "max_tries": 2, "timeout_s": 9}),
        ({"tenant": "a" * 200}, {"tenant": "a" * 200}),
        ({"run_after": NOW}, {"run_after": NOW}),
        ({"run_after": timedelta(minutes=1)}, {"delay_s": 60}),
        ({"delay_s": DELAY_S_MAX}, {"delay_s": DELAY_S_MAX}),
        ({"dedupe": open_key("k" * 500), "delay_s": 0}, {"dedupe": open_key("k" * 500), "delay_s": 0}),
        ({"dedupe": debounce_key("k", wait_s=5)}, {"dedupe": debounce_key("k", wait_s=5), "delay_s": 5}),
        (
            {"parent": str(A), "after": B, "if_failed": "run"},
            {"parent_id": A, "after": (B,), "runs_after_failure": True},
        ),
        ({"metadata": {"user": 7}}, {"trace": '\n{"user":7}'}),
        ({"queue": "q"}, {"conditions": Conditions(queue="q")}),
        ({"expires": 5}, {"conditions": Conditions(expires_s=5)}),
        ({"order_key": "k"}, {"conditions": Conditions(order_key="k")}),
        ({"key_limit": KeyLimit("k", concurrency=1)}, {"conditions": Conditions(limit_key="k", key_concurrency=1)}),
    ],
)
def test_each_option_sets_only_its_own_fields(options, fields):
    assert build_job("mail", {"to": 7}, **options) == NewJob("mail", '{"to":7}', **{"priority": 0, **fields})


def test_metadata_is_stored_after_the_trace():
    assert build_job("mail", None, "span", metadata={"user": 7}).trace == 'span\n{"user":7}'


def test_enums_are_stored_as_plain_strings():
    job = build_job(Name.ACME, tenant=Name.ACME, dedupe=open_key(Name.ACME))
    assert {type(text) for text in (job.kind, job.tenant, job.dedupe.key)} == {str}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"priority": False}, "Invalid priority=False"),
        ({"tenant": 7}, "Invalid tenant=7"),
        ({"tenant": "a" * 201}, "at most 200 characters"),
        ({"run_after": NOW, "delay_s": 0}, "not both"),
        ({"run_after": timedelta(1), "delay_s": 1}, "not both"),
        ({"run_after": 60}, "Invalid run_after=60"),
        ({"run_after": NOW.replace(tzinfo=None)}, "no time zone"),
        ({"run_after": datetime(1, 6, 1, tzinfo=UTC)}, "years 2 to 9998"),
        ({"run_after": datetime(9999, 1, 1, tzinfo=UTC)}, "years 2 to 9998"),
        ({"delay_s": -1}, "Invalid delay_s"),
        ({"delay_s": DELAY_S_MAX + 1}, "Invalid delay_s"),
        ({"parent": 7}, "parent=7 is not a job id"),
        ({"dedupe": "k"}, "Invalid dedupe='k'"),
        ({"dedupe": open_key("")}, "1 to 500 characters"),
        ({"dedupe": open_key("k" * 501)}, "1 to 500 characters"),
        ({"dedupe": throttle_key("k", window_s=0)}, "Invalid window"),
        ({"dedupe": debounce_key("k", wait_s=5), "delay_s": 0}, "sets the job's delay itself"),
        ({"dedupe": debounce_key("k", wait_s=5), "run_after": NOW}, "sets the job's delay itself"),
    ],
)
def test_an_invalid_option_is_refused(options, message):
    with pytest.raises(EnqueueError, match=message):
        build_job("mail", **options)


@pytest.mark.parametrize(("valid", "invalid"), [(1, 0), (200, 201)])
def test_the_length_of_a_tasks_name_is_limited(valid, invalid):
    assert build_job("a" * valid).kind == "a" * valid
    with pytest.raises(EnqueueError, match="Invalid task"):
        build_job("a" * invalid)


def test_the_tries_of_a_job_override_those_of_its_task_unless_that_runs_at_most_once():
    rules, once = KindRules("mail", max_tries=7), KindRules("pay", at_most_once=True)
    assert (build_job(rules).max_tries, build_job(rules, max_tries=2).max_tries) == (7, 2)
    assert build_job(once, max_tries=1).max_tries == 1
    with pytest.raises(EnqueueError, match="runs at most once"):
        build_job(once, max_tries=2)


def test_a_task_that_cannot_be_stopped_takes_no_timeout():
    rules = KindRules("mail", why_no_timeout="it runs in a thread")
    assert build_job(rules).timeout_s is None
    with pytest.raises(EnqueueError, match="cannot have timeout_s: it runs in a thread"):
        build_job(rules, timeout_s=5)


@pytest.mark.parametrize(
    ("payload", "options"), [({}, {}), (None, {"priority": 1}), (None, {"delay_s": 0}), (None, {"if_failed": "run"})]
)
def test_a_built_job_takes_no_further_arguments(payload, options):
    job = build_job("mail")
    assert build_job(job) is job
    with pytest.raises(EnqueueError, match="already built"):
        build_job(job, payload, **options)


def test_the_values_of_a_job_have_the_names_of_the_columns_and_leave_out_defaults():
    assert values_of(NewJob("mail")) == {"kind": "mail"}
    job = build_job("mail", dedupe=debounce_key("k", wait_s=1, at_most_s=9), after=A, if_failed="run", queue="q")
    assert values_of(job) == {
        "kind": "mail",
        "priority": 0,
        "delay_s": 1,
        "dedupe_key": "k",
        "dedupe_scope": "debounce",
        "dedupe_window_s": 9,
        "after": (A,),
        "if_failed": "run",
        "queue": "q",
    }


@pytest.mark.parametrize(
    ("own", "inherited", "tenant"),
    [
        (None, None, None),
        (None, "acme", "acme"),
        ("own", "acme", "own"),
        (NO_TENANT, "acme", None),
        (NO_TENANT, None, None),
    ],
)
def test_a_job_inherits_a_tenant_unless_it_names_one_or_none(own, inherited, tenant):
    job = build_job("mail", tenant=own)
    assert with_tenant(job, inherited).tenant == inheriting(job, running(inherited)).tenant == tenant


def test_only_an_inherited_tenant_records_the_job_that_it_comes_from():
    assert inheriting(NewJob("mail"), running("acme"))._tenant_from == A
    assert inheriting(NewJob("mail"), running("acme", pausing_job=B))._tenant_from == B
    assert inheriting(NewJob("mail", tenant="acme"), running("acme"))._tenant_from is None
    assert inheriting(NewJob("mail"), None) == NewJob("mail")


def test_a_follow_up_loses_an_inherited_tenant_if_its_batch_has_a_job_of_another():
    inherited = inheriting(NewJob("sum"), running("acme"))
    named = structs.replace(inherited, _tenant_from=None)
    own = [NewJob("part"), NewJob("part", tenant="acme")]
    mixed = [*own, NewJob("part", tenant="other")]
    assert following(inherited, own) == inherited
    assert following(inherited, mixed) == NewJob("sum")
    assert following(named, mixed) == named


@pytest.mark.parametrize(("name", "value"), [("dedupe", open_key("k")), ("after", A)])
def test_a_follow_up_has_no_key_and_no_predecessors(name, value):
    assert checked_follow_up(build_job("sum", delay_s=5)).delay_s == 5
    with pytest.raises(EnqueueError, match=f"cannot have `{name}`"):
        checked_follow_up(build_job("sum", **{name: value}))


@pytest.mark.parametrize("add", [build_job, checked_follow_up, lambda job: checked([NewJob("mail"), job])])
def test_a_job_whose_arguments_became_invalid_raises_its_error_when_it_is_added(add):
    job = expired_job("mail", PayloadError("too late", path="$.at"), {"priority": 5})
    with pytest.raises(PayloadError, match="too late") as caught:
        add(job)
    assert (caught.value.path, job.priority) == ("$.at", 5)


def test_a_bulk_enqueue_takes_only_built_jobs():
    assert checked(iter([NewJob("mail")])) == [NewJob("mail")]
    with pytest.raises(EnqueueError, match="'mail' is not a NewJob"):
        checked([NewJob("mail"), "mail"])


def test_ids_and_keys_for_a_lookup():
    assert job_id_of(Enqueued(A, True)) == job_id_of(str(A)) == batch_id_of(str(A)) == A
    assert key_of(open_key("k")) == open_key("k")
    for convert, error in ((job_id_of, JobNotFound), (batch_id_of, BatchNotFound), (key_of, EnqueueError)):
        with pytest.raises(error, match="'order-7' is not a"):
            convert("order-7")
