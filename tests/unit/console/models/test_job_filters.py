"""The filter of the Jobs page and of bulk actions."""

from uuid import UUID

import pytest

from rota.console.access import User
from rota.console.models.job_filters import JobFilterParams, conditions_of, params_of, query_of, search_filter
from rota.console.problems import Problem
from rota.formats import viewer_time
from rota.queue.admin.hidden_fields import HiddenFields
from rota.queue.job import State
from rota.queue.monitor.substates import Substate
from tests.unit.console.models.rows import NOW, ago

READER = User("ann", "viewer", None, payloads=True)


def converted(user=READER, **fields):
    return search_filter(JobFilterParams(**fields), user, now=NOW, hidden=HiddenFields(["iban"]))


@pytest.mark.parametrize(
    ("text", "age_s"),
    [
        ("0s", 0),
        (" 2H ago ", 7200),
        ("2026-01-31t11:00:00z", 3600),
        ("2026-01-31T13:00:00+02:00", 3600),
        ("2026-01-31T13:00:00 02:00", 3600),
        ("2026-01-31 16:30:00 UTC+05:30", 3600),
        ("2026-01-31 16:30:00 UTC 05:30", 3600),
        ("2026-01-31 11:00 utc", 3600),
        ("2026-01-31 UTC", 12 * 3600),
        ("2026-01-31 20:00", 3600),
    ],
)
def test_a_moment_is_an_age_or_a_time_in_the_viewers_zone_unless_it_names_its_own(text, age_s):
    with viewer_time.using("Asia/Tokyo"):
        assert converted(since=text).since == ago(age_s)


@pytest.mark.parametrize(
    ("field", "value", "advice"),
    [
        ("since", "yesterday", "use an age such as"),
        ("until", "36526d", "0 seconds to 100 years"),
        ("ended_since", "0001-01-01", "a year from 2 to 9998"),
        ("ended_until", "9999-01-01", "a year from 2 to 9998"),
        ("fingerprint", "abc", "16 hexadecimal digits"),
        ("payload", ("order",), "write FIELD=VALUE"),
        ("metadata", ("order",), "Invalid metadata filter"),
    ],
)
def test_an_invalid_value_names_its_field(field, value, advice):
    with pytest.raises(Problem, match=advice) as raised:
        converted(**{field: value})
    assert (raised.value.status, raised.value.field) == (400, field)


@pytest.mark.parametrize("field", ["payload", "metadata"])
@pytest.mark.parametrize(
    ("user", "condition", "reason"),
    [
        (User("ann", "admin", None), "id=7", "needs the right to see payloads"),
        (READER, "bank.IBAN=DE1", "hides this field"),
    ],
)
def test_a_search_reveals_nothing_that_the_user_may_not_see(field, user, condition, reason):
    with pytest.raises(Problem, match=reason) as raised:
        converted(user, **{field: (condition,)})
    assert (raised.value.status, raised.value.field) == (403, field)


@pytest.mark.parametrize(
    ("fields", "tenant"), [({}, None), ({"payload": ("id=7",)}, "acme"), ({"metadata": ("id=7",)}, "acme")]
)
def test_a_tenant_searches_the_contents_of_its_own_jobs_only(fields, tenant):
    assert converted(User("ann", "viewer", "acme", payloads=True), **fields).tenant == tenant


def test_running_is_leased_and_a_substate_is_part_of_queued():
    wanted = converted(state=("running", "leased", "retrying"))
    assert (wanted.states, wanted.substates) == ((State.LEASED, State.QUEUED), (Substate.RETRYING,))


def test_a_stored_filter_converts_back_to_its_parameters():
    times = {
        name: f"2026-01-0{day}T00:00:00Z"
        for day, name in enumerate(("since", "until", "ended_since", "ended_until"), 1)
    }
    fields = {
        "kind": ("mail",),
        "queue": ("eu",),
        "state": ("failed", "suspended"),
        "due": False,
        "tenant": "acme",
        "payload": ("id=7",),
        "metadata": ("by=ann",),
        "fingerprint": "0123456789abcdef",
        "batch": UUID(int=1),
        "parent": UUID(int=2),
        "worker": "w1",
        **times,
    }
    stored = converted(**fields)
    assert query_of(params_of(stored, payloads=True)) == fields
    assert query_of(params_of(stored, payloads=False)) == fields | {"payload": ("(hidden)",), "metadata": ("(hidden)",)}


def test_a_query_has_only_the_fields_of_the_filter():
    class Paged(JobFilterParams):
        limit: int = 50

    assert query_of(Paged(tenant="acme")) == {"tenant": "acme"}


def test_each_value_is_a_condition_that_can_be_removed_alone():
    conditions = conditions_of(JobFilterParams(state=("leased", "done"), due=False))
    assert [(one.label, one.value, one.without) for one in conditions] == [
        ("State", "running", {"state": ["done"], "due": False}),
        ("State", "done", {"state": ["leased"], "due": False}),
        ("Due", "later", {"state": ("leased", "done"), "due": []}),
    ]


def test_only_the_state_leased_is_shown_as_running():
    assert [one.value for one in conditions_of(JobFilterParams(kind=("leased",), due=True))] == ["leased", "now"]
