"""The labels of a session, from the caller's arguments to the request and the reasons for a wait."""

import pytest

from rota.interfaces.opening import session_request
from rota.runners.client.job_request import body_of
from rota.runners.client.targets import has_own_runner
from rota.runners.client.waiting import why_no_runner


def request_of(**options):
    return session_request("video.compile", "OrgRunner", "acme", execution_id="e", name="s", **options)


@pytest.mark.parametrize("labels", [{"b": "2", "a": "1"}, ["b=2", "a=1", "a=1"], {"a=1", "b=2"}, "a=1, b = 2"])
def test_labels_are_a_dict_a_list_or_text(labels):
    body = body_of(request_of(require_labels=labels, prefer_labels=labels), image=None, credits=None)
    assert body["requires"]["labels"] == body["preferredLabels"] == ("a=1", "b=2")


def test_a_runner_without_a_required_label_is_not_suitable():
    request, runner = request_of(require_labels="gpu"), {"kind": "Desktop", "orgId": "acme", "jobTypes": []}
    assert "lacks the label gpu" in why_no_runner([runner], request, image=None)
    assert not has_own_runner([runner], request, image=None)
    assert has_own_runner([runner | {"labels": ["gpu"]}], request, image=None)
