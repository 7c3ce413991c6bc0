"""Which stored work fails `rota doctor APP`, and how it is grouped."""

from rota.queue.fleet.origins import Module, Origins
from rota.queue.monitor.code_fit import GROUPS_MAX, Code, CodeFit, Source, Work, tasks_of_others

SHOP, CRM = [Module("shop")], [Module("crm")]


def code(*tasks, passes=(), is_celery=False):
    """The tasks take any payload but for the empty one as the reason why it does not fit."""
    return Code(dict.fromkeys(tasks, lambda text: text or None), passes, Origins(tuple(SHOP), ()), is_celery)


def job(kind, payload="", name="1", **flags):
    return Work(Source.JOB, name, kind, payload, **flags)


def report(checked, *page, apps=None):
    fit = CodeFit(checked, apps or {})
    fit.add(page)
    return [f"{check.level}: {check.words}" for check in fit.checks()]


def test_a_task_belongs_to_another_program_only_if_that_shares_neither_the_app_nor_a_task():
    apps = {"removed": SHOP, "call": CRM, "celery.chord": CRM, "mail": [Module("store")], "sms": [Module("store")]}
    assert tasks_of_others(code("mail", "celery.chord"), apps) == {"call": "crm", "celery.chord": "crm"}


def test_an_unknown_task_is_a_problem_unless_something_else_takes_care_of_it():
    harmless = job("call"), job("rota.webhook"), job("kombu.message"), job("nightly", is_pass_run=True)
    assert report(code(), *harmless, job("add", is_celery=True), apps={"call": CRM}) == [
        "note: skipped 1 open job of the app in crm",
        "note: skipped 1 open job of a Celery app",
        "ok: checked 0 open jobs against the code",
    ]
    problem = ["problem: 1 open job of add will not fit: the program has no such task (1)"]
    assert report(code(), job("add")) == report(code(is_celery=True), job("add", is_celery=True)) == problem


def test_misfits_are_grouped_by_source_task_and_reason():
    page = [job("mail", "a", "1", is_pass_run=True), job("mail", "b", "2"), job("mail", "b", "3"), job("mail")]
    assert report(code("mail", passes=["mail"]), *page, Work(Source.SCHEDULE, "daily", "mail", "")) == [
        "problem: 2 open jobs of mail will not fit: b (such as 2)",
        "problem: 1 open job of mail will not fit: a (1)",
        "ok: checked 1 stored schedule against the code",
    ]


def test_the_report_is_bounded():
    lines = report(code("mail"), *(job("mail", str(number)) for number in [*range(GROUPS_MAX + 2), 0]))
    assert lines[0].startswith("problem: 2 open jobs")
    assert lines[GROUPS_MAX:] == ["problem: 2 more findings are not listed"]


def test_a_job_counts_once_for_all_its_values():
    fit, gone = CodeFit(code("mail"), {}), ("{}", '{"k":"shop:Gone","is_required":true}')
    assert fit.add([job("mail", name="1"), job("mail", name="2"), job("rota.webhook", name="3")]) == ["1", "2"]
    fit.add_values([("1", *gone), ("1", *gone)])
    fit.add_values([("1", *gone), ("2", *gone)])
    (check,) = fit.checks()
    assert check.words.startswith("2 open jobs of mail will not fit: in a step result, signal or message, the class")
