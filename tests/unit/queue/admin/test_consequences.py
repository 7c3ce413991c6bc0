"""The words for the consequences of an action, before and after it."""

from uuid import UUID

from rota.queue.admin.actions import Action
from rota.queue.admin.consequences import consequences, describe_results, result_of_cancel, result_of_run_now
from rota.queue.monitor.search import SearchFilter
from rota.queue.pause import PauseScope, PauseTarget
from tests.unit.queue.admin.cancels import job, plan, waits


def before(plans):
    return [(one.text, [other.id.int for other in one.jobs]) for one in consequences(plans)]


def after(plans):
    return describe_results([result_of_cancel(one) for one in plans])


def test_a_plain_job_has_no_consequences():
    plans = plan([job(1), job(2, "done")])
    assert (before(plans), after(plans)) == ([], ["1 job was cancelled."])


def test_a_cancellation_names_everything_that_follows():
    jobs = [job(1), job(2, key="pass:sync"), job(3, "leased"), job(4, compensates=True)]
    plans = plan(jobs, [waits(5, 1), waits(6, 5), waits(7, 3), waits(8, 1, is_cancelled=False)])
    assert before(plans) == [
        ("2 dependents are cancelled too", [5, 6]),
        ("1 job is running, and is only asked to stop", [3]),
        ("1 job first runs the steps that undo its work", [4]),
        ("1 dependent is cancelled when the job that it waits for has stopped", [7]),
        ("1 other job stops waiting, and continues without the result", [8]),
        ("This skips the next run of the schedule 'sync'", []),
    ]
    assert after(plans) == [
        "2 jobs were cancelled, and 2 dependents with them.",
        "2 jobs were asked to stop, and 1 dependent will be cancelled with them.",
    ]


def test_a_deletion_names_the_compensation_that_it_skips_and_the_run_that_it_spares():
    jobs = [job(1, compensates=True), job(2, key="pass:sync")]
    plans = plan(jobs, [waits(3, 1)], action=Action.DELETE, selected_by=SearchFilter(), is_partial=True)
    assert before(plans)[1:] == [
        ("1 job ends without the steps that undo its work", [1]),
        ("There may be more dependents than this preview has counted", []),
        ("This spares the next run of the schedule 'sync'. To skip a run, select it alone", []),
    ]
    assert after(plans) == ["1 job was deleted, and 1 dependent was cancelled."]


def test_a_sentence_names_the_first_jobs_and_counts_the_others():
    (consequence,) = consequences(plan([job(1)], [waits(number, 1) for number in range(2, 7)]))
    assert str(consequence).endswith(f", {UUID(int=4)} (mail) and 2 more.")


def test_run_now_says_how_many_jobs_a_pause_holds():
    held = result_of_run_now(UUID(int=1), [PauseTarget(PauseScope.TENANT, "acme")])
    free = result_of_run_now(UUID(int=2), [])
    assert (held.notes, free.notes) == (("It does not start during the pause of the tenant acme.",), ())
    assert describe_results([held]) == ["1 job was made due now, but a pause holds it."]
    assert describe_results([held, free]) == ["2 jobs were made due now, but a pause holds 1 of them."]
