"""The op results in the result of a step keep whether this machine has produced them."""

import pytest

from rota.interfaces.sessions import Stat, marked
from rota.steps.result_origins import has_local_results, local_paths, mark_local


def decoded(size=1):
    return Stat(exists=True, bytes=size)


def local(size=1):
    return marked(decoded(size), False)


def remote(size=1):
    return marked(decoded(size), True)


def test_a_value_has_local_results_if_any_part_is_one():
    assert has_local_results({"files": [remote(), local()]})
    assert not has_local_results({"files": [remote(), decoded(), 7]})


@pytest.mark.parametrize(
    ("value", "got", "note"),
    [
        (local(), decoded(), ["*"]),
        ([local(), remote()], [decoded(), {}], ["*"]),
        ([local(), remote(), local()], [decoded(), decoded(), decoded()], ["$[0]", "$[2]"]),
        ([local(), local(), remote()], [{}, decoded(), decoded()], ["$[1]"]),
        (local(), {}, []),
        # A key has the path of its value, and the items of a set have no stable one.
        ({local(): remote()}, {decoded(): decoded()}, []),
        ([{local(1), remote(2)}, local()], [[decoded(1), decoded(2)], decoded()], ["$[1]"]),
        ([local(1), remote(2)], {decoded(1), decoded(2)}, []),
    ],
)
def test_the_note_has_the_paths_that_are_certainly_local(value, got, note):
    assert local_paths(value, got) == note


@pytest.mark.parametrize(
    ("note", "from_runner"), [(["*"], [False, False]), (["$[1]"], [True, False]), ([], [True, True])]
)
def test_a_result_without_a_note_counts_as_a_runners(note, from_runner):
    got = [decoded(), decoded()]
    mark_local(got, note)
    assert [result.from_runner for result in got] == from_runner
