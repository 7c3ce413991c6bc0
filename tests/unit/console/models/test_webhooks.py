"""What each user may see of webhook targets and tries, and the checks of a change."""

from dataclasses import replace
from uuid import UUID

import pytest

from rota.console.access import User
from rota.console.models.webhooks import TargetChange, joined, origin_of, target_for, try_for
from rota.console.problems import Problem
from rota.webhooks.records import DeliveryTry, Target
from tests.unit.console.models.rows import NOW

ID = UUID(int=1)


@pytest.mark.parametrize(
    ("url", "origin"),
    [
        ("https://example.com", "https://example.com"),
        ("https://example.com:8443/", "https://example.com:8443"),
        ("https://example.com/key@a", "https://example.com/…"),
        ("https://example.com?key", "https://example.com/…"),
        ("https://example.com#key", "https://example.com/…"),
        ("https://example.com\\key", "https://example.com/…"),
        ("https://ann:k@y@example.com", "https://example.com"),
        ("https://[broken/key", "https://[broken/…"),
    ],
)
def test_an_origin_has_no_part_that_may_hold_a_token(url, origin):
    assert origin_of(url) == origin


def test_only_an_admin_sees_the_path_of_a_target():
    target = Target(ID, "https://example.com/key", None, ("*",), "", (), True, None, None, 0, None, NOW)
    assert target_for(User("ann", "admin", None), target) == target
    assert target_for(User("ann", "operator", None, payloads=True), target) == replace(
        target, url="https://example.com/…"
    )


def test_a_response_needs_the_right_to_see_payloads():
    tried = DeliveryTry(ID, ID, "order.paid", 1, NOW, 0.1, 400, "HTTP 400", "bad card 4242")
    assert try_for(User("ann", "viewer", None, payloads=True), tried) == tried
    assert try_for(User("ann", "admin", None), tried) == replace(tried, response=None)


def test_headers_are_replaced_or_removed_but_not_both():
    TargetChange(id=ID, headers={"a": "b"})
    TargetChange(id=ID, headers="", remove_headers=True)
    with pytest.raises(Problem, match="not both") as raised:
        TargetChange(id=ID, headers={"a": "b"}, remove_headers=True)
    assert raised.value.field == "headers"


def test_an_empty_list_differs_from_an_absent_one():
    assert [joined(items) for items in (None, [], ["a,b", "c"])] == [None, "", "a,b,c"]
