"""What scripts get from the `rota` command: errors as JSON, and plain lines in a pipe."""

import json

import pytest

from tests.integration.cli.test_cli_jobs import add_sample_jobs
from tests.integration.rota_calls import Rota, at, folder, refused, rota
from tests.postgres_servers import Psql

pytestmark = pytest.mark.ci

__all__ = ["folder", "rota"]  # fixtures


def test_with_json_an_error_is_one_object_on_standard_error(rota: Rota):
    cases = [
        (("jobs", "show", "00000000"), "JobNotFound", 1, "There is no job 00000000."),
        (("jobs", "show", "x"), "SettingsError", 2, "Invalid job id 'x'"),
        (("jobs", "show"), "UsageError", 2, "Missing argument"),
        (("jobs", "list", "--colour"), "UsageError", 2, "--colour"),
        (("jobs", "list", "--state", "asleep"), "UsageError", 2, "Invalid value for '--state'"),
        (("jbos", "list"), "UsageError", 2, "No such command 'jbos'"),
        (("top", "--schema", "absent"), "SchemaError", 1, "rota migrate up"),
        (("jobs", "list", "--dsn", f"postgresql:///x?host={rota.folder}"), "DatabaseAway", 1, "The database"),
    ]
    with_json = rota.each(*((*args, "--json") for args, *_ in cases))
    as_text = rota.each(*(args for args, *_ in cases))
    for (_, error_type, status, message), done, text in zip(cases, with_json, as_text, strict=True):
        error = json.loads(done.err)
        assert error == {"error": error["error"], "type": error_type, "status": status}
        assert message in error["error"] and error["error"] in text.err
        assert (done.status, text.status, done.out) == (status, status, "")


def test_json_after_two_dashes_is_an_argument(rota: Rota):
    refused(rota("jobs", "show", "--", "--json"), "Invalid job id '--json'", status=2)
    assert rota("jobs", "show", "--", "--json").err.startswith("rota: ")


def test_piped_lines_have_no_trailing_spaces_and_no_colour(rota: Rota):
    ids = at(rota.dsn, add_sample_jobs)
    rota("pause", "resize")
    for done in rota.each(
        ("jobs", "list"),
        ("jobs", "show", str(ids.failed), str(ids.done), "--logs"),
        ("jobs", "why", str(ids.queued)),
        ("doctor",),
        ("top",),
        ("admin", "jobs"),
        ("pause",),
        ("migrate", "status"),
        ("runner", "--help"),
    ):
        assert done.out and "\x1b" not in done.out
        assert [line for line in done.out.splitlines() if line != line.rstrip()] == []


def test_piped_values_are_neither_wrapped_nor_cut(rota: Rota, psql: Psql):
    job_id = psql(rota.dsn, "SELECT id FROM rota.enqueue('page', to_jsonb(repeat('x  ', 40000)))")
    shown = rota("jobs", "show", job_id).out.splitlines()
    assert shown[-1].split(maxsplit=1) == ["payload", json.dumps("x  " * 40_000)]
    assert max(map(len, shown[:-1])) < 100
    assert rota("jobs", "list").out.splitlines()[1].split()[0] == job_id
