"""The `rota` command itself, `rota migrate`, and the one-line error messages of all commands."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from rota.version import __version__
from tests.integration.programs import (
    ROTA,
    clean_environment,
    run,
)
from tests.integration.rota_calls import Rota, folder, refused, rota
from tests.postgres_servers import Psql, run_psql

pytestmark = pytest.mark.ci

__all__ = ["folder", "rota"]  # fixtures

# --- the command itself ---


def test_version_help_and_no_command(rota: Rota) -> None:
    version, help_, none, unknown, jobs = rota.each(("--version",), ("--help",), (), ("work",), ("jobs",))
    assert (version.status, version.out, version.err) == (0, f"rota {__version__}\n", "")
    for command in ("worker", "dev", "demo", "jobs", "migrate"):
        assert f"\n  {command} " in help_.out
    assert help_.status == 0
    assert none.status == jobs.status == 2
    refused(unknown, "No such command 'work'", status=2)


@pytest.mark.soak
def test_a_character_that_the_terminal_cannot_show_is_escaped(rota: Rota, psql: Psql) -> None:
    psql(rota.dsn, "SELECT rota.enqueue('größe', '{\"name\": \"größe\"}')")
    listed = rota("jobs", "list", environ={"PYTHONIOENCODING": "ascii"})
    assert (listed.status, listed.err) == (0, "")
    assert "gr\\xf6\\xdfe" in listed.out
    as_json = rota("jobs", "list", "--json", environ={"PYTHONIOENCODING": "ascii"})
    assert json.loads(as_json.out)["jobs"][0]["kind"] == "größe"


# --- migrate ---


def test_migrations_are_shown_applied_and_shown_again(folder: Path, dsn: str) -> None:
    rota = Rota(folder, dsn)
    missing = rota.json("migrate", "status")
    assert missing["applied"] == [] and missing["missing"][0]["name"] == "jobs"
    assert re.search(r"^0001_jobs +missing  run: rota migrate up$", rota("migrate", "status").out, flags=re.MULTILINE)
    first, again = rota("migrate", "up"), rota("migrate")
    assert first.out.startswith("Created the schema rota.\n") and again.out == "The schema is up to date.\n"
    assert (first.status, again.status, first.err, again.err) == (0, 0, "", "")
    assert rota.json("migrate", "up") == {"applied": []}
    applied = rota.json("migrate", "status")
    assert applied["missing"] == [] and applied["applied"][0]["by"] == __version__
    assert set(applied["applied"][0]) == {"number", "name", "at", "by"}
    assert f"Rota {__version__}" in rota("migrate", "status").out


def test_the_sql_script_creates_the_whole_schema(folder: Path, dsn: str, default_server) -> None:
    rota = Rota(folder, dsn)
    script = rota("migrate", "--sql", environ={"ROTA_SCHEMA": "jobs_here", "ROTA_DSN": "postgresql://nowhere.invalid"})
    assert (script.status, script.err) == (0, "")
    run_psql(default_server.binaries, dsn, script=script.out)
    assert rota.json("migrate", "status", "--schema", "jobs_here")["missing"] == []
    listed = rota("jobs", "list", "--schema", "jobs_here")
    assert (listed.status, listed.out) == (0, "No jobs yet.\n")


@pytest.mark.soak
def test_options_may_precede_the_subcommand(folder: Path, dsn: str) -> None:
    rota = Rota(folder, "postgresql://127.0.0.1:1/elsewhere")
    done = rota("migrate", "--dsn", dsn, "--schema", "mine", "up")
    assert (done.status, done.err) == (0, "")
    assert rota.json("migrate", "--dsn", dsn, "status", "--schema", "mine")["missing"] == []
    assert rota.json("migrate", "--dsn", dsn, "--schema", "ours", "up")["applied"][0] == {"number": 1, "name": "jobs"}


# --- errors ---

SECRET = "hunter2"


def test_an_unusable_dsn_is_reported_without_its_password(rota: Rota) -> None:
    base, _, query = rota.dsn.partition("?")
    database = base.rpartition("/")[2]
    cases = [
        (
            f"postgresql://app:{SECRET}@127.0.0.1:1/shop",
            1,
            "The database at postgresql://127.0.0.1:1/shop does not answer: [Errno 111] Connect call failed "
            "('127.0.0.1', 1). Check that it is running and that ROTA_DSN is correct.",
        ),
        (f"postgresql://app:{SECRET}@nowhere.invalid/shop", 1, "does not answer"),
        (f"postgresql://rota:{SECRET}@/nothing?{query}", 1, "nothing does not exist. Create it, or correct ROTA_DSN."),
        (f"postgresql://nobody:{SECRET}@/{database}?{query}", 1, "refuses this user or password"),
        (f"postgresql://app:{SECRET}/x@db/shop", 2, "Invalid database address in ROTA_DSN"),
        (f"mysql://app:{SECRET}@db/shop", 2, "Invalid database address in ROTA_DSN"),
        (f"host=db password='{SECRET}", 2, "Invalid database address in ROTA_DSN"),
        (" ", 2, "No database is set."),
        ("embedded:/dev/null/there", 1, "/dev/null/there"),
    ]
    with ThreadPoolExecutor(4) as pool:
        answers = list(pool.map(lambda case: rota("jobs", "list", environ={"ROTA_DSN": case[0]}), cases))
    for (_, status, message), done in zip(cases, answers, strict=True):
        refused(done, message, status=status)
        assert SECRET not in done.err


@pytest.mark.soak
def test_without_a_database_each_command_says_how_to_name_one(rota: Rota) -> None:
    for command in (("jobs", "list"), ("migrate",), ("migrate", "status"), ("worker", "shop:app")):
        done = run([*ROTA, *command], folder=rota.folder)
        refused(done, "No database is set. Set ROTA_DSN=postgresql://", status=2)


def test_a_missing_foreign_or_newer_schema_is_reported(folder: Path, dsn: str, psql: Psql) -> None:
    psql(dsn, "CREATE SCHEMA theirs; CREATE TABLE theirs.migrations (version text)")
    rota = Rota(folder, dsn)
    jobs, worker, theirs, both = rota.each(
        ("jobs", "list"),
        ("worker", "shop:app", "--alone"),
        ("jobs", "list", "--schema", "theirs"),
        ("migrate", "up", "--schema", "theirs"),
    )
    for done in (jobs, worker):
        refused(done, "The schema 'rota' in postgresql://", "does not exist yet. Run: rota migrate up", status=1)
    for done in (theirs, both):
        refused(done, "The schema 'theirs' in", "holds something that is not Rota's", status=1)
    assert rota("migrate").status == 0
    psql(dsn, "INSERT INTO rota.migrations (number, name, applied_by) VALUES (9999, 'from_tomorrow', '9.9')")
    for done in rota.each(
        ("jobs", "list"), ("migrate", "up"), ("migrate", "status"), ("worker", "shop:app", "--alone")
    ):
        refused(done, "is newer than this program", "9999_from_tomorrow (by Rota 9.9)", "Run the newer Rota.", status=1)


def test_a_user_who_may_not_create_the_schema_gets_advice(folder: Path, dsn: str, psql: Psql) -> None:
    psql(dsn, "DO $$ BEGIN CREATE ROLE rota_test_guest LOGIN; EXCEPTION WHEN duplicate_object THEN END $$")
    rota = Rota(folder, dsn.replace("postgresql://rota@", "postgresql://rota_test_guest@"))
    try:
        refused(rota("migrate", "up"), "This user may not", "rota migrate --sql", status=1)
    finally:
        psql(dsn, "DROP ROLE rota_test_guest")


def test_invalid_options_are_rejected(rota: Rota) -> None:
    cases: list[tuple[tuple[str, ...], str]] = [
        (("--state", "sleeping"), "Invalid value for '--state'"),
        (("--older", "soon"), "--older: 'soon' is not a valid age: use a duration such as 30s"),
        (("--since", "99999999999d"), "--since: '99999999999d' is more than a hundred years"),
        (("--limit", "0"), "Invalid value for '--limit'"),
        (("--limit", "10001"), "Invalid value for '--limit'"),
        (("--limit", "few"), "Invalid value for '--limit'"),
        (("--cursor", "last"), "Invalid job id 'last'"),
        (("--schema", "Rota"), "Invalid --schema 'Rota': use up to 41 lower-case letters"),
        (("--schema", "pg_x"), "Invalid --schema 'pg_x'"),
        (("--colour", "red"), "No such option '--colour'"),
        (("more",), "unexpected extra argument"),
    ]
    for (_, message), done in zip(cases, rota.each(*(("jobs", "list", *options) for options, _ in cases)), strict=True):
        refused(done, message, status=2)


def test_text_that_cannot_be_stored_is_rejected(rota: Rota) -> None:
    for options in (("--tenant", "\udcff"), ("--task", "\udcff")):
        refused(rota("jobs", "list", *options), f"{options[0]} cannot be stored", "lone surrogate", status=1)


@pytest.mark.soak
def test_every_command_rejects_invalid_settings(rota: Rota) -> None:
    (rota.folder / "rota.toml").write_text("poll = 3")
    (rota.folder / "empty.toml").touch()
    cases: list[tuple[tuple[str, ...], dict[str, str], str]] = [
        (("jobs", "list"), {"ROTA_DNS": "x"}, "Unknown setting ROTA_DNS. Did you mean ROTA_DSN?"),
        (("migrate", "--sql"), {"ROTA_POOL_SIZE": "0"}, "Invalid ROTA_POOL_SIZE '0': use a whole number from 1"),
        (("worker", "shop:app"), {"ROTA_LEASE_S": "soon"}, "Invalid ROTA_LEASE_S 'soon'"),
        (
            ("dev", "shop:app"),
            {"ROTA_LIMIT_NOTHING": "1"},
            "ROTA_LIMIT_NOTHING limits a task that this program does not",
        ),
        (
            ("demo",),
            {"ROTA_LOG_LEVEL": "loud"},
            "Invalid ROTA_LOG_LEVEL 'loud': use debug, info, warning, error or critical",
        ),
        (
            ("migrate", "status"),
            {"ROTA_CONFIG": "gone.toml"},
            "ROTA_CONFIG names gone.toml, but there is no such file.",
        ),
    ]
    with ThreadPoolExecutor(4) as pool:
        answers = pool.map(lambda case: rota(*case[0], environ={"ROTA_CONFIG": "empty.toml", **case[1]}), cases)
        for (_, _, message), done in zip(cases, answers, strict=True):
            refused(done, message, status=2)
    refused(rota("jobs", "list"), f"Unknown setting poll in {rota.folder / 'rota.toml'}.", status=2)


@pytest.mark.soak
def test_a_full_disk_is_reported_in_one_line(rota: Rota) -> None:
    with open("/dev/full", "wb") as full:
        done = subprocess.run(
            [*ROTA, "jobs", "list"],
            cwd=rota.folder,
            env=clean_environment({"ROTA_DSN": rota.dsn}),
            stdout=full,
            stderr=subprocess.PIPE,
            text=True,
            check=False,
        )
    assert (done.returncode, done.stderr) == (1, "rota: [Errno 28] No space left on device.\n")


@pytest.mark.soak
@pytest.mark.parametrize("args", [("jobs", "list"), ("jobs", "list", "--json"), ("migrate", "--sql")])
def test_a_closed_pipe_is_not_an_error(rota: Rota, psql: Psql, args: tuple[str, ...]) -> None:
    psql(rota.dsn, "SELECT count(rota.enqueue('page', '{}')) FROM generate_series(1, 3000)")
    limit = ("--limit", "3000") if args[0] == "jobs" else ()
    program = subprocess.Popen(
        [*ROTA, *args, *limit],
        cwd=rota.folder,
        env=clean_environment({"ROTA_DSN": rota.dsn}),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    assert program.stdout is not None and program.stderr is not None
    with program:
        first = program.stdout.read(1)
        program.stdout.close()
        message = program.stderr.read()
    assert first and (program.returncode, message) == (0, b"")
