"""The decision table of the target selector."""

from itertools import product

import pytest

import rota
from rota import ComputePolicy
from rota.interfaces.opening import session_request
from rota.runners.client.targets import OFFLINE_WAIT_S, Candidate, has_own_runner, no_runner, select

POOL, OWN = "CloudPool", "OrgRunner"
PREFERENCES = ("pool-only", "prefer-runner", "runner-only")
BOTH = (True, False)


def request(target=None, tenant="acme", job_type="video.compile"):
    return session_request(job_type, target, tenant, execution_id="e")


def decide(policy, target=None, tenant="acme", **inputs):
    try:
        return [candidate.target for candidate in select(request(target, tenant), policy, **inputs)]
    except rota.ComputeNotAllowed as error:
        return error.code


@pytest.mark.parametrize(
    ("preference", "pool", "runners", "expected"),
    [
        ("pool-only", True, True, [POOL]),
        ("pool-only", False, True, "target_not_allowed"),
        ("runner-only", True, True, [OWN]),
        ("runner-only", True, False, "target_not_allowed"),
        ("prefer-runner", True, True, [OWN, POOL]),
        ("prefer-runner", True, False, [POOL]),
        ("prefer-runner", False, True, [OWN]),
        ("prefer-runner", False, False, "target_not_allowed"),
    ],
)
@pytest.mark.parametrize("online", BOTH)
def test_preference_and_entitlements_decide_the_targets_whatever_the_hint(preference, pool, runners, expected, online):
    policy = ComputePolicy(preference=preference, pool_allowed=pool, runners_allowed=runners)
    assert decide(policy, online=online) == expected


def test_nothing_is_selected_without_an_active_plan():
    for preference, target in product(PREFERENCES, (None, POOL, OWN)):
        assert decide(ComputePolicy(preference=preference, plan_active=False), target) == "no_active_plan"


def test_an_explicit_target_overrides_the_preference_but_not_the_entitlements():
    for preference in PREFERENCES:
        assert decide(ComputePolicy(preference=preference), POOL) == [POOL]
        assert decide(ComputePolicy(preference=preference), OWN) == [OWN]
        assert decide(ComputePolicy(preference=preference, pool_allowed=False), POOL) == "target_not_allowed"
        assert decide(ComputePolicy(preference=preference, runners_allowed=False), OWN) == "target_not_allowed"


def test_without_a_policy_the_target_is_the_named_one_or_the_pool():
    assert [decide(None, target) for target in (None, POOL, OWN)] == [[POOL], [POOL], [OWN]]


def test_the_hint_decides_how_long_own_runners_get():
    policy = ComputePolicy(preference="prefer-runner", fallback_after_s=20)
    assert select(request(), policy, online=True) == (Candidate(OWN, 20), Candidate(POOL))
    assert select(request(), policy, online=False) == (Candidate(OWN, OFFLINE_WAIT_S), Candidate(POOL))


def test_a_failed_own_runner_moves_only_prefer_runner_to_the_pool():
    assert decide(ComputePolicy(preference="prefer-runner"), runner_failed=True) == [POOL, OWN]
    assert decide(ComputePolicy(preference="runner-only"), runner_failed=True) == [OWN]


def test_work_without_a_tenant_is_never_sent_to_own_runners():
    assert decide(ComputePolicy(preference="prefer-runner"), tenant=None) == [POOL]
    assert decide(ComputePolicy(preference="runner-only"), tenant=None) == "target_not_allowed"


@pytest.mark.parametrize(
    ("preference", "target", "code"),
    [
        ("runner-only", None, "own_runner_unavailable"),
        ("runner-only", OWN, "own_runner_unavailable"),
        ("runner-only", POOL, "no_runner"),
        ("prefer-runner", OWN, "no_runner"),
    ],
)
def test_runner_only_has_its_own_code(preference, target, code):
    (candidate,) = select(request(target), ComputePolicy(preference=preference))
    assert no_runner(request(target), candidate, 1).code == code


@pytest.mark.parametrize(
    ("listing", "expected"),
    [
        ({"runners": [{"orgId": "acme", "runtimeImageDigest": "d", "freeSlots": 0}]}, True),
        ({"runners": [{"orgId": None, "runtimeImageDigest": "d"}]}, False),
        ({"runners": [{"orgId": "acme", "runtimeImageDigest": "other"}]}, False),
        ({"runners": [{"orgId": "acme", "runtimeImageDigest": "d", "draining": True}]}, False),
        ({"runners": [7]}, False),
        ("nonsense", False),
    ],
)
def test_the_hint_counts_only_suitable_runners_of_the_tenant(listing, expected):
    assert has_own_runner(listing, request(job_type="remotion.workspace-session"), image="d") is expected
