"""What a new result removes from an output folder, what it adds, and when it is refused."""

import pytest

from rota.slots.client.folder_update import Listing, Owner, Results, Update, folders_of, plan_update

PAGES = Owner("pages", "*")
THUMBNAIL = Owner("thumbnail", "*")
OTHER_OUTPUT = Owner("pages", "out/")
UNKNOWN = Owner(None, "*")


def plan(owners, files, *, inputs=(), callers_files=(), callers_folders=()):
    """Plans a result of `PAGES` in a folder that holds the files of `owners` and those of the caller."""
    present = {*owners, *callers_files}
    earlier = Results(owners, frozenset(callers_folders) & folders_of(owners))
    listing = Listing(present, folders_of(present) | set(callers_folders))
    return plan_update(earlier, listing, owner=PAGES, files=files, inputs=inputs)


def test_the_folders_of_a_path_are_all_its_parents():
    assert folders_of(["a/b/c", "d/e", "f"]) == {"a", "a/b", "d"}


def test_a_new_folder_is_moved_in_as_a_whole():
    files = ["a/b/1", "a/2", "3"]
    assert plan({}, files) == Update([], ["3", "a"], Results(dict.fromkeys(files, PAGES)))


def test_a_result_replaces_only_the_files_of_its_own_service_and_output():
    others = {"small": THUMBNAIL, "log": OTHER_OUTPUT}
    update = plan({"1": PAGES, "2": PAGES, **others}, ["1"], callers_files=["notes"])
    assert update == Update(["2", "1"], ["1"], Results({"1": PAGES, **others}))


def test_an_input_stays_unless_the_result_has_a_file_of_that_name():
    update = plan(dict.fromkeys("123", PAGES), ["2"], inputs=["1", "2"])
    assert update == Update(["3", "2"], ["2"], Results({"1": PAGES, "2": PAGES}))


def test_emptied_folders_are_removed_after_their_content():
    assert plan({"a/b/1": PAGES}, []) == Update(["a/b/1", "a/b", "a"], [], Results())


def test_a_folder_that_the_result_needs_again_stays():
    update = plan({"a/1": PAGES}, ["a/2", "a/b/3"])
    assert (update.remove, update.add) == (["a/1"], ["a/2", "a/b"])


@pytest.mark.parametrize("callers", [{"callers_files": ["a/notes"]}, {"callers_folders": ["a/empty"]}])
def test_a_folder_stays_if_the_caller_has_put_something_into_it(callers):
    assert plan({"a/1": PAGES}, [], **callers).remove == ["a/1"]


def test_the_callers_folder_is_recorded_while_it_holds_results_and_is_never_removed():
    assert plan({}, ["a/1"], callers_folders=["a", "b"]) == Update([], ["a/1"], Results({"a/1": PAGES}, frozenset("a")))
    assert plan({"a/1": PAGES}, [], callers_folders=["a"]) == Update(["a/1"], [], Results())


def test_an_owners_file_may_become_a_folder_and_its_folder_a_file():
    update = plan({"a": PAGES, "b/1": PAGES}, ["a/1", "b"])
    assert (update.remove, update.add) == (["b/1", "b", "a"], ["a", "b"])


def test_a_file_that_the_caller_has_deleted_is_forgotten():
    earlier = Results({"1": PAGES, "small": THUMBNAIL})
    assert plan_update(earlier, Listing([], []), owner=PAGES, files=[], inputs=[]) == Update([], [], Results())


def test_a_new_version_of_all_files_of_another_service_takes_them_over():
    update = plan({"1": THUMBNAIL, "2": THUMBNAIL}, ["1", "2", "3"])
    assert update == Update(["2", "1"], ["1", "2", "3"], Results(dict.fromkeys("123", PAGES)))


@pytest.mark.parametrize(
    ("others", "files", "inputs", "removed"),
    [
        pytest.param({}, ["3"], [], ["2", "1"], id="the only result"),
        pytest.param({}, ["3"], ["1"], [], id="the call builds on it"),
        pytest.param({}, ["1"], ["1"], ["2", "1"], id="the call edits it in place"),
        pytest.param({"small": THUMBNAIL}, ["3"], [], [], id="one of several results"),
        pytest.param({"small": THUMBNAIL}, ["1"], [], ["2", "1"], id="the call writes one of its files"),
    ],
)
def test_a_result_of_an_unknown_service_is_replaced_if_the_call_appears_to_repeat_it(others, files, inputs, removed):
    assert plan({"1": UNKNOWN, "2": UNKNOWN, **others}, files, inputs=inputs).remove == removed


@pytest.mark.parametrize(
    ("owners", "origin"),
    [
        ({"1": THUMBNAIL, "2": THUMBNAIL}, "'*' of thumbnail"),
        ({"1": OTHER_OUTPUT}, "'out/' of pages"),
        ({"1": Owner(None, "out/")}, "'out/' of another service"),
    ],
)
def test_a_file_of_another_owner_is_not_replaced(owners, origin):
    with pytest.raises(ValueError, match=r"^File exists") as caught:
        plan(owners, ["1"])
    assert f"it would replace '1', which came from the output {origin}." in str(caught.value)


@pytest.mark.parametrize(
    ("files", "callers"),
    [
        (["b", "a"], {"callers_files": ["a", "b"]}),
        (["a/1"], {"callers_files": ["a"]}),
        (["a"], {"callers_folders": ["a"]}),
    ],
)
def test_nothing_of_the_caller_is_replaced(files, callers):
    with pytest.raises(ValueError, match="it would replace 'a', which is not part of its earlier result"):
        plan({}, files, **callers)
