"""A value that an operator leaves out stays as it is."""

import pytest

from rota.queue.fleet.limit_plan import LimitChange, MissingCount, RateChange, plan_override
from rota.queue.limits import Override, Rate

STORED = Override(2, 5, Rate(2, 60))
DECLARED = Override(fleet=9, rate=Rate(100, 3600))


@pytest.mark.parametrize(
    ("change", "stored", "expected"),
    [
        (LimitChange(rate=RateChange(1)), STORED, Override(2, 5, Rate(1, 60))),
        (LimitChange(rate=RateChange(per_s=10)), STORED, Override(2, 5, Rate(2, 10))),
        (LimitChange(fleet=1), STORED, Override(2, 1, Rate(2, 60))),
        (LimitChange(rate=RateChange(1)), Override(), Override(rate=Rate(1, 3600))),
        (LimitChange(worker=1), Override(), Override(worker=1)),
        (LimitChange(fleet=1, replace=True), STORED, Override(fleet=1)),
        (LimitChange(rate=RateChange(1), replace=True), STORED, Override(rate=Rate(1, 60))),
    ],
)
def test_only_the_given_values_change(change, stored, expected):
    assert plan_override(change, stored=stored, declared=DECLARED) == expected


def test_a_first_rate_needs_a_count_and_lasts_one_second_by_default():
    assert RateChange(5).applied_to(None) == Rate(5, 1)
    with pytest.raises(MissingCount):
        RateChange(per_s=60).applied_to(None)
