"""The HTTP status and the text of each of Rota's errors."""

import pytest

from rota import errors
from rota.console.accounts.errors import AccountError
from rota.console.problems import Problem, invalid, problem_of, timed_out, unavailable

INTERNAL = "no route to db.internal as app"


@pytest.mark.parametrize(
    ("error", "status", "field"),
    [
        (Problem(413, "Why.", field="body"), 413, "body"),
        (AccountError("Why.", status=409, field="name"), 409, "name"),
        (errors.WebhookError("Why.", field="url"), 400, "url"),
        (errors.PayloadError("Why."), 400, None),
        (errors.EnqueueError("Why."), 400, None),
        (errors.JobNotFound("Why."), 404, None),
        (errors.BatchNotFound("Why."), 404, None),
        (errors.DeviceNotFound("Why."), 404, None),
        (errors.WebhookNotFound("Why."), 404, None),
    ],
)
def test_a_mistake_of_the_client_keeps_its_message(error, status, field):
    problem = problem_of(error)
    assert (problem.status, str(problem), problem.field) == (status, "Why.", field)


@pytest.mark.parametrize(
    ("error", "advice"),
    [
        (errors.SchemaError, "Run: rota migrate up"),
        (errors.DatabaseAway, "recovers as soon as it is back"),
        (errors.DatabaseError, "log has the reason"),
        (errors.SettingsError, "log has the reason"),
        (errors.EmbeddedError, "log has the reason"),
    ],
)
def test_a_fault_of_the_database_gives_advice_without_its_hosts_and_users(error, advice):
    for problem in (problem_of(error(INTERNAL)), unavailable("eu", error(INTERNAL))):
        assert problem.status == 503
        assert advice in str(problem) and "db.internal" not in str(problem)


@pytest.mark.parametrize("error", [KeyError("id"), ValueError(), errors.RotaError("unexpected")])
def test_any_other_error_is_a_bug(error):
    assert problem_of(error) is None


def test_one_of_several_databases_is_named():
    assert str(unavailable("eu", errors.SchemaError(INTERNAL))).endswith("migrate up --database eu")
    assert str(unavailable("eu", TimeoutError())).startswith("The database eu is unavailable.")
    assert str(timed_out("eu")).startswith("The database eu did not finish")
    assert str(timed_out()).startswith("The database did not finish")


@pytest.mark.parametrize("reason", ["use a number", "use a number."])
def test_an_invalid_parameter_gets_one_full_stop(reason):
    problem = invalid("limit", reason)
    assert (problem.status, str(problem), problem.field) == (400, "Invalid limit: use a number.", "limit")
