"""The pruning rules: every ended job matches exactly one."""

from hypothesis import given
from hypothesis import strategies as st

from rota.queue.history.retention import Keep, Rule, rules

DAY_S = 86_400.0


def test_default_retention_gives_two_rules() -> None:
    assert rules([], keep_s=7 * DAY_S, keep_failed_s=30 * DAY_S) == [
        Rule(None, False, 7 * DAY_S),
        Rule(None, True, 30 * DAY_S),
    ]


def test_kind_with_its_own_retention_gets_its_own_rules() -> None:
    found = rules([Keep("b", 60.0), Keep("a", None, 90.0)], keep_s=50.0, keep_failed_s=70.0)
    assert found == [
        Rule(None, False, 50.0, ("a", "b")),
        Rule(None, True, 70.0, ("a", "b")),
        Rule("a", False, 50.0),
        Rule("a", True, 90.0),
        Rule("b", False, 60.0),
        Rule("b", True, 70.0),
    ]


def test_failed_jobs_are_kept_at_least_as_long_as_others() -> None:
    found = rules([Keep("a", 60.0, 10.0)], keep_s=50.0, keep_failed_s=20.0)
    assert [rule.keep_s for rule in found] == [50.0, 50.0, 60.0, 60.0]


keeps = st.lists(
    st.builds(Keep, st.sampled_from("abcd"), st.none() | st.floats(0, 100), st.none() | st.floats(0, 100)),
    unique_by=lambda keep: keep.kind,
)


@given(keeps, st.sampled_from("abcdef"), st.booleans())
def test_each_job_falls_under_one_rule(declared: list[Keep], kind: str, failed: bool) -> None:
    fitting = [
        rule
        for rule in rules(declared, keep_s=5.0, keep_failed_s=7.0)
        if rule.failed == failed and (kind not in rule.others if rule.kind is None else rule.kind == kind)
    ]
    assert len(fitting) == 1


def test_the_defaults_leave_out_the_kinds_that_are_spared():
    found = rules([Keep("b", 60.0)], keep_s=50.0, keep_failed_s=70.0, spared=["c", "a", "b"])
    assert [rule.others for rule in found] == [("a", "b", "c"), ("a", "b", "c"), (), ()]
