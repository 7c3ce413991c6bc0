"""What `rota jobs add` says about a duplicate."""

from uuid import uuid4

import pytest

import rota
from rota.cli.queue.add import _report


@pytest.mark.parametrize(
    ("key", "one", "many"),
    [
        (rota.queued_key("k"), "no job was added", "2 not added"),
        (rota.replace_key("k"), "payload was replaced", "2 applied"),
        (rota.debounce_key("k", wait_s=1), "payload was replaced", "2 applied"),
        (rota.merge_key("k"), "payload was merged", "2 applied"),
    ],
)
def test_the_report_says_what_became_of_the_payload(capfd, key, one, many):
    for count, words in ((1, one), (2, many)):
        _report([rota.Enqueued(uuid4(), created=False)] * count, [rota.NewJob("a", dedupe=key)] * count, as_json=False)
        assert words in capfd.readouterr().out
