"""Which commands of a journal count, and which of their changes are still needed."""

import pytest

from rota.interfaces.command_owners import Owner
from rota.runners.journal.commands import (
    Command,
    apply_entry,
    left_out,
    needed,
    outside_steps,
    repeated_by,
    without_idle_deletes,
)
from rota.runners.journal.entries import Manifest
from rota.runners.journal.folding import Layer
from tests.unit.runners.journal.records import change, entry

STEP = Owner("step", run=1, step="build")
RUN = Owner("run", run=1)
BLOCK = Owner("block")


def ran(sequence, owner=STEP, **more):
    return entry(sequence, manifest=Manifest("npm", owner, **more))


def command(sequence, owner, name="npm", **more):
    return Command(sequence, name, entry(sequence), owner, **more)


def commands_after(*entries):
    commands = {}
    for one in entries:
        apply_entry(commands, one)
    return commands


def test_both_formats_record_a_command_and_other_entries_do_not():
    old, new = entry(0, command="npx", unknown=""), ran(3, unknown="too large", unseen=(0,))
    assert commands_after(old, entry(1, "a"), entry(2, content="pack"), new) == {
        0: Command(0, "npx", old),
        3: Command(3, "npm", new, STEP, "too large", (0,)),
    }


def test_a_shorter_list_keeps_the_place_and_the_owner_of_its_command():
    shorter = ran(5, None, replaces=1, superseded_by=(2,))
    assert commands_after(ran(1), shorter) == {1: Command(1, "npm", shorter, STEP, superseded_by=(2,))}


def test_a_dropped_command_stays_dropped():
    assert list(commands_after(ran(0), ran(1), entry(2, drops=(0, 9)), ran(3, replaces=0))) == [1]


@pytest.mark.parametrize(
    ("unwanted", "out"), [({1, 2, 3, 4}, {1, 2, 3, 4}), ({2, 3, 4}, set()), ({4}, set()), ({1}, {1})]
)
def test_an_owners_commands_stay_if_one_has_replaced_files_of_a_command_that_stays(unwanted, out):
    commands = {
        1: command(1, STEP, superseded_by=(2,)),
        2: command(2, RUN),
        3: command(3, RUN, superseded_by=(4,)),
        4: command(4, BLOCK),
    }
    assert left_out(commands, unwanted) == out


def test_a_repeated_command_replaces_its_first_run_and_what_followed_in_that_run():
    commands = [command(4, RUN, "c"), command(3, STEP, "b"), command(2, RUN, "b"), command(1, RUN, "a")]
    assert repeated_by("b", commands, [RUN]) == {2, 4}
    assert repeated_by("d", commands, [RUN]) == set()


def test_only_a_jobs_first_run_of_code_outside_steps_is_a_place_for_a_replay():
    entries = [ran(0, STEP), ran(1, RUN), ran(2, BLOCK), ran(3, None), ran(4, RUN, unseen=(0,)), entry(5, "a")]
    assert outside_steps(entries) == [1]


@pytest.mark.parametrize(
    ("later_owner", "running", "replayed_from", "superseded"),
    [
        pytest.param(STEP, {}, 0, True, id="both finished"),
        pytest.param(STEP, {3: STEP}, 0, False, id="the later may be dropped"),
        pytest.param(STEP, {2: STEP, 3: STEP}, 0, True, id="both are dropped together"),
        pytest.param(RUN, {}, 3, False, id="a replay may return between them"),
        pytest.param(RUN, {}, 4, True, id="no replay goes back so far"),
    ],
)
def test_a_change_is_needless_only_if_every_future_supersedes_it(later_owner, running, replayed_from, superseded):
    entries = [entry(0, "written"), entry(1, "written"), ran(2), ran(3, later_owner)]
    changes = [change("a")]
    result = needed(entries, [Layer(2, changes), Layer(3, changes)], running, replayed_from=replayed_from)
    assert result.writes == {1}
    assert result.changes == {2: [] if superseded else changes, 3: changes}
    assert result.superseded_by == {2: {3} if superseded else set(), 3: set()}


def test_a_delete_is_kept_only_for_a_path_that_something_else_creates():
    useful = [change(path, "delete") for path in ("built", "src", "template")]
    changes = {2: [*useful, change("idle", "delete")], 1: [change("built/a"), change("idle", "delete")]}
    assert without_idle_deletes(changes, [entry(0, "src/a")], {"template"}) == {1: [change("built/a")], 2: useful}


def test_all_deletes_are_kept_if_a_replay_may_create_their_files_again():
    changes = {1: [change("idle", "delete")]}
    assert without_idle_deletes(changes, [ran(1, RUN)], ()) == changes
