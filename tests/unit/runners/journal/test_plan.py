"""How each part of a workspace's state gets to a runner."""

import pytest

from rota.runners.journal.changes import Stored
from rota.runners.journal.folding import Layer, fold
from rota.runners.journal.plan import WHOLE_BYTES_MIN, plan_of, text_of
from tests.unit.runners.journal.records import change, entry

PACK = entry(0, content="pack", bytes=WHOLE_BYTES_MIN)
LARGE_FILE = entry(0, content="file", bytes=9)


def planned(entries, *layers):
    return plan_of(fold(entries, layers), layers, entries)


def test_each_kind_of_change_goes_into_its_part():
    gone, folder, empty, link = change("a", "delete"), change("b", "dir"), change("c"), change("d", "symlink")
    entries = [entry(0, "old", "delete"), entry(1), entry(2, "program")]
    plan = planned(entries, Layer(1, [gone, folder, empty, link, change("program", mode=0o755)]))
    assert (plan.deleted, plan.removed, plan.folders) == (("old",), [gone], [folder])
    assert (plan.overwritten, plan.files) == ([change("program", mode=0o700)], [entries[2]])
    assert plan.rest == [[empty], [link]]
    assert (set(plan.paths), plan.file_count) == ({b"b", b"c", b"d", b"program"}, 2)


def test_a_file_with_a_blob_of_its_own_is_downloaded_and_then_gets_its_attributes():
    plan = planned([LARGE_FILE], Layer(1, [change("a", mode=0o600, mtime_ns=7, size=9, blob=0)]))
    assert plan.files == [entry(0, "a", content="file", bytes=9)]
    assert plan.rest == [[change("a", "attributes", mode=0o600, mtime_ns=7)]]


@pytest.mark.parametrize(
    "group",
    [
        [Stored(b"\xff", "file", size=9, blob=0)],
        [change("a", size=9, blob=0), change("b", "hardlink", target=b"a", size=9, blob=0)],
    ],
    ids=["name is no text", "two names"],
)
def test_a_file_that_a_download_cannot_create_is_packed(group):
    plan = planned([LARGE_FILE], Layer(1, group))
    assert (plan.files, plan.rest, plan.file_count) == ([], [group], len(group))


@pytest.mark.parametrize(
    ("pack", "current_bytes", "later", "is_whole"),
    [
        pytest.param(PACK, 75, change("b", size=1, blob=1), True, id="three quarters are current"),
        pytest.param(PACK, 74, change("b", size=1, blob=1), False, id="less is current"),
        pytest.param(PACK, 99, change("b", "delete"), False, id="a deleted file would return"),
        pytest.param(entry(0, content="pack", bytes=WHOLE_BYTES_MIN - 1), 99, change("c"), False, id="small pack"),
    ],
)
def test_a_large_and_mostly_current_pack_is_downloaded_whole(pack, current_bytes, later, is_whole):
    current, other = change("a", size=current_bytes, blob=0), change("b", size=100 - current_bytes, blob=0)
    plan = planned([pack, entry(1, content="pack", bytes=1)], Layer(2, [current, other]), Layer(3, [later]))
    assert plan.packs == ([pack] if is_whole else [])
    assert ([current] in plan.rest) is not is_whole


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("d/é".encode(), "d/é"),
        (b"-a", "-a"),
        ("e\u0301".encode(), None),
        (b"\xff", None),
        (b"a\n", None),
        (b"a//b", None),
    ],
)
def test_only_a_canonical_composed_path_can_be_named_on_every_runner(path, text):
    assert text_of(path) == text
