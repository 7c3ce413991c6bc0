"""The pruning rules: every ended job matches exactly one."""

from hypothesis import given
from hypothesis import strategies as st

from rota.queue.history.retention import Rule, rules


def stored(**periods):
    """Gives each kind its two periods. `all` is the whole database."""
    return {
        (setting, "" if kind == "all" else kind): keep_s
        for kind, both in periods.items()
        for setting, keep_s in zip(("keep_days", "keep_failed_days"), both, strict=True)
        if keep_s is not None
    }


def test_kinds_with_equal_periods_share_a_rule():
    assert rules(stored(all=(50, 70), a=(50, 70), b=(60, 70), c=(60, 90))) == [
        Rule(None, False, 50, ("b", "c")),
        Rule(("b", "c"), False, 60),
        Rule(None, True, 70, ("c",)),
        Rule(("c",), True, 90),
    ]


def test_nothing_is_deleted_without_a_stored_period():
    assert rules({}, declared=["a"]) == []


periods = st.none() | st.sampled_from([0, 5, 7])


@given(
    st.dictionaries(st.sampled_from(["all", *"abc"]), st.tuples(periods, periods)),
    st.sampled_from("abcde"),
    st.booleans(),
)
def test_each_job_falls_under_the_one_rule_with_its_period(given_periods, kind, failed):
    fitting = [
        rule.keep_s
        for rule in rules(stored(**given_periods), declared=["c", "d"])
        if rule.failed == failed and (kind not in rule.others if rule.kinds is None else kind in rule.kinds)
    ]
    both = given_periods.get(kind, (None, None))
    if both == (None, None) and kind not in "cd":
        both = given_periods.get("all", both)
    needed = both if failed else both[:1]
    assert fitting == ([] if None in needed else [max(needed)])
