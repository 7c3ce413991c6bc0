"""`rota jobs add`, and the options that name the program and the env file."""

import json

import pytest

from tests.integration.programs import ROTA, run, run_rota
from tests.integration.rota_calls import folder, refused, rota

pytestmark = pytest.mark.ci

__all__ = ["folder", "rota"]  # fixtures

MAIL = """
from dataclasses import dataclass
import rota

print("imported")
app = rota.App()

@dataclass
class Email:
    user_id: int

@app.job(max_tries=1)
async def send_email(ctx, email: Email):
    return {"share": 10 // email.user_id}
"""


def test_the_options_reach_the_job(rota, psql):
    args = (
        "jobs", "add", "hello", '{"n": 12345678901234567890}', "--app", "shop", "--priority", "-5", "--delay", "1h",
        "--tenant", "acme", "--key", "k", "--max-tries", "9",
    )  # fmt: skip
    [job] = rota.json(*args)
    columns = "id, payload, priority, tenant, dedupe_key, max_tries, run_after > now() + '30 min'"
    stored = f'{job["id"]}|{{"n": 12345678901234567890}}|-5|acme|k|9|t'
    assert job["created"] and psql(rota.dsn, f"SELECT {columns} FROM rota.jobs") == stored
    assert rota(*args).out == f"{job['id']} holds this key, so no job was added\n"
    refused(rota(*(arg.replace("acme", "globex") for arg in args)), "put the tenant in the key", status=1)
    other_task = (arg.replace("hello", "other") for arg in args if arg not in ("--app", "shop"))
    assert "of the task hello holds this key" in rota(*other_task, "--wait").err


def test_the_program_from_the_setting_validates_jobs_and_runs_them(rota, psql):
    (rota.folder / "mail.py").write_text(MAIL)
    (rota.folder / "rota.toml").write_text('app = "mail:app"')
    typo, unfit, missing = rota.each(
        ("jobs", "add", "send_emial"), ("jobs", "add", "send_email", '{"user_id": "7"}'), ("jobs", "add", "send_email")
    )
    assert (typo.status, unfit.status, missing.status) == (2, 2, 2)
    assert "Did you mean send_email?" in typo.err and "$.user_id" in unfit.err and "user_id" in missing.err
    assert psql(rota.dsn, "SELECT count(*) FROM rota.jobs") == "0"
    with rota.start("worker", "--alone"):
        done = rota("jobs", "add", "send_email", '{"user_id": 5}', "--wait")
        assert (done.status, json.loads(done.out)) == (0, {"share": 2})
        failed = rota("jobs", "add", "send_email", '{"user_id": 0}', "--wait")
        assert (failed.status, failed.out) == (1, "") and "ZeroDivisionError" in failed.err
    other = rota("jobs", "add", "other", "--no-app")
    assert other.status == 0 and "warning: Unknown task 'other'" in other.err


def test_a_task_takes_its_arguments_by_name(rota, psql):
    (rota.folder / "maths.py").write_text("import rota\napp = rota.App()\n@app.task\ndef double(n: int): return 2 * n")
    args = ("jobs", "add", "--app", "maths", "--timeout", "1m", "double")
    added, unfit = rota.each((*args, '{"n": 7}'), (*args, '{"m": 7}'))
    assert added.status == 0, added
    refused(unfit, "double(n)", status=2)
    assert psql(rota.dsn, "SELECT payload, timeout_s::int FROM rota.open_jobs") == '{"n": 7}|60'


def test_the_options_of_a_task_apply_unless_a_flag_overrides_them(rota, psql):
    task = "@app.task(priority=15, options=lambda org: {'tenant': org})\ndef sync(org: str): ..."
    (rota.folder / "crm.py").write_text(f"import rota\napp = rota.App()\n{task}")
    args = ("jobs", "add", "--app", "crm", "sync")
    schedule = ("schedules", "set", "--app", "crm", "s", "sync", '{"org": "c"}', "--every", "1h", "--tenant", "c")
    rota.each((*args, '{"org": "a"}'), (*args, '{"org": "b"}', "--priority", "0"), schedule)
    stored = "SELECT tenant, priority FROM rota.open_jobs UNION SELECT tenant, priority FROM rota.schedules ORDER BY 1"
    assert psql(rota.dsn, stored).split() == ["a|15", "b|0", "c|15"]


def test_json_lines_are_added_together_or_not_at_all(rota, psql):
    lines = "".join(f'{{"n": {n}}}\r\n' for n in range(5001))
    file = rota.folder / "jobs.jsonl"
    args = ("jobs", "add", "hello", "--app", "shop", "--file", file.name)
    file.write_text(lines + '\n{"n": 1,}')
    refused(rota(*args), "jobs.jsonl, line 5003: Invalid JSON at column", "No job was added.", status=2)
    file.write_text(lines, encoding="utf-8-sig")
    psql(rota.dsn, "ALTER TABLE rota.open_jobs ADD CONSTRAINT last CHECK (payload->>'n' <> '5000')")
    assert rota(*args).status == 1
    assert psql(rota.dsn, "SELECT count(*) FROM rota.jobs") == "0"
    psql(rota.dsn, "ALTER TABLE rota.open_jobs DROP CONSTRAINT last")
    assert rota(*args).out == "5,001 queued\n"
    assert psql(rota.dsn, "SELECT count(DISTINCT payload) FROM rota.jobs") == "5001"


def test_lines_without_a_kind_argument_are_whole_jobs(rota, psql):
    lines = '{"kind": "hello", "payload": [1], "key": "k"}\n' * 2 + '{"task": "forever", "priority": 9}'
    argv, environ = [*ROTA, "jobs", "add", "--priority", "2"], {"ROTA_DSN": rota.dsn, "ROTA_APP": "shop"}
    done = run([*argv, "-"], folder=rota.folder, environ=environ, stdin=lines)
    assert done.out == "2 queued, 1 not added because another job holds the key\n"
    assert psql(rota.dsn, "SELECT kind, priority FROM rota.jobs ORDER BY kind") == "forever|9\nhello|2"


def test_an_indented_file_is_one_payload(rota, psql):
    (rota.folder / "one.json").write_text(json.dumps({"to": ["a", "b"]}, indent=2))
    assert rota("jobs", "add", "hello", "-f", "one.json").status == 0
    assert psql(rota.dsn, "SELECT payload FROM rota.jobs") == '{"to": ["a", "b"]}'


def test_bad_input_is_refused_with_its_cause(rota, psql):
    files = {
        "indented": '{\n "a": 1,\n "b": oops\n}',
        "array": '[{"a": 1}, {"a": 2}]',
        "two": "{}\n{}",
        "typo": '{"kind": "a", "priorty": 1}',
        "nan": '{"a": "NaN"}\n{"a": "NaN", "b": NaN}',
        "date": '{"task": "a", "run_after": "31/12/2026"}',
        "bare": '{"on": 31/12/2026}',
    }
    for name, text in files.items():
        (rota.folder / name).write_text(text)
    cases = {
        ("a", "{n: 1}"): "Put the JSON in single quotes",
        ("a", '{"n": 1, "n": 2}'): "appears more than once",
        ("{}",): "The task is missing",
        ("rota.webhook",): "are Rota's own",
        ("a", "-f", "indented"): "indented, line 3: Invalid JSON",
        ("a", "-f", "array"): "jq -c",
        ("a", "-f", "two", "--key", "k"): "--key would allow only one",
        ("a", "-f", "absent"): "absent cannot be read",
        ("-f", "two"): "two, line 1: The job has no task",
        ("-f", "typo"): "Did you mean priority?",
        ("a", "-f", "nan"): "line 2: Invalid JSON at column 19: the value NaN is not allowed. Write a number, or null",
        ("-f", "date"): 'Write a date as "2026-12-31"',
        ("a", "-f", "bare"): "a date needs double quotes",
    }
    for message, done in zip(cases.values(), rota.each(*(("jobs", "add", *args) for args in cases)), strict=True):
        refused(done, message, status=2)
    assert psql(rota.dsn, "SELECT count(*) FROM rota.jobs") == "0"


def test_the_env_file_may_stand_anywhere(rota):
    (rota.folder / ".env").write_text(f"ROTA_DSN='{rota.dsn}'")
    for position in range(3):
        args = ["jobs", "list"]
        args[position:position] = ["--env-file", ".env"]
        assert run_rota(args, folder=rota.folder, environ={}).out == "No jobs yet.\n"
    refused(rota("--env-file", "absent", "jobs", "list"), "absent cannot be read", status=2)
    refused(rota("worker"), "Missing argument APP", "ROTA_APP", status=2)


@pytest.mark.soak
def test_an_env_file_keeps_its_bytes_in_an_ascii_locale(rota):
    (rota.folder / ".env").write_text("CITY=Zürich", encoding="utf-8")
    (rota.folder / "city.py").write_text("import os\nprint(os.environb[b'CITY'])\nfrom shop import app")
    ascii_locale = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    done = rota("jobs", "add", "forever", "--app", "city", "--env-file", ".env", environ=ascii_locale)
    assert (done.status, done.err) == (0, f"{'Zürich'.encode()}\n")


@pytest.mark.ci
def test_a_typed_result_is_printed_as_json(rota):
    task = "@app.task\nasync def typed() -> tuple[Email, set[int]]: return Email(7), {1}"
    (rota.folder / "mail.py").write_text(MAIL + task)
    with rota.start("worker", "mail:app", "--alone"):
        done = rota("jobs", "add", "typed", "{}", "--app", "mail", "--wait", "--json")
    assert json.loads(done.out)[0]["result"] == [{"user_id": 7}, [1]]
