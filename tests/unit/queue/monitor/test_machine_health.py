"""The checks of `rota doctor` for exec servers and runners that rest."""

import pytest

from rota.formats.hints import MANAGE_PY, ROTA
from rota.model.machines import FailingMachine
from rota.queue.monitor.health import Check, Level
from rota.queue.monitor.machine_health import examine_machines


def machines(count):
    return [FailingMachine("exec", "ffmpeg", f"box-{number}", "disk full") for number in range(count)]


def test_without_resting_machines_nothing_is_reported():
    assert examine_machines([]) == []


def test_a_resting_exec_server_is_a_warning_with_its_error_and_the_command_that_resumes_it():
    assert examine_machines([FailingMachine("exec", "ffmpeg", "box-1", "disk full")]) == [
        Check(
            "machines",
            Level.WARNING,
            "the exec server box-1 is resting, because ffmpeg jobs failed on it and succeeded elsewhere. "
            "Last error: disk full",
            "It returns when a trial job succeeds, or with: rota resume --machine box-1",
        )
    ]


@pytest.mark.parametrize(
    ("pool", "tenant", "subject"),
    [
        ("runner", None, "the runner box is resting"),
        ("runner", "acme", "the runner box is resting for the tenant acme"),
        ("exec", "acme", "the exec server box is resting for the tenant acme"),
    ],
)
def test_the_finding_names_the_type_of_machine_and_the_only_tenant_that_avoids_it(pool, tenant, subject):
    (check,) = examine_machines([FailingMachine(pool, "ocr", "box", "no", only_tenant=tenant)])
    assert check.words == f"{subject}, because ocr jobs failed on it and succeeded elsewhere. Last error: no"


def test_the_name_is_quoted_for_the_shell_only_in_the_command():
    (check,) = examine_machines([FailingMachine("runner", "ocr", "old laptop", "no")])
    assert check.words.startswith("the runner old laptop is resting")
    assert check.advice.endswith("rota resume --machine 'old laptop'")


def test_the_advice_names_the_command_that_the_user_runs(monkeypatch):
    monkeypatch.setattr(ROTA, "text", MANAGE_PY)
    (check,) = examine_machines(machines(1))
    assert check.advice.endswith("or with: python manage.py rota resume --machine box-0")


def test_a_machine_gets_a_warning_for_each_service():
    resting = [FailingMachine("exec", service, "box", "no") for service in ("ocr", "ffmpeg")]
    first, second = examine_machines(resting)
    assert "because ocr jobs" in first.words
    assert "because ffmpeg jobs" in second.words


@pytest.mark.parametrize("count", [19, 20])
def test_up_to_twenty_machines_are_all_named_in_order(count):
    named = [check.advice.split()[-1] for check in examine_machines(machines(count))]
    assert named == [f"box-{number}" for number in range(count)]


@pytest.mark.parametrize(
    ("count", "words"), [(21, "1 more resting"), (45, "25 more resting"), (1020, "1,000 more resting")]
)
def test_the_machines_after_the_twentieth_are_only_counted(count, words):
    *named, rest = examine_machines(machines(count))
    assert named == examine_machines(machines(20))
    assert rest == Check("machines", Level.WARNING, words, advice=None)
