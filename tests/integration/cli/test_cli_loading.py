"""How `rota worker` finds a program, and what it prints when the import fails."""

import signal

import pytest

from tests.integration.programs import until
from tests.integration.rota_calls import Rota, folder, refused, rota
from tests.postgres_servers import Psql

__all__ = ["folder", "rota"]  # fixtures

APP = "import rota\napp = rota.App()\n"
HANDLER = "@app.job(isolation='process', max_tries=1)\ndef answer():\n    return VALUE\n"
PLAIN = APP + "VALUE = 42\n" + HANDLER
RELATIVE = {"pkg/values.py": "VALUE = 42", "pkg/store.py": APP + "from .values import VALUE\n" + HANDLER}


def write(rota, files):
    for name, text in files.items():
        (rota.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (rota.folder / name).write_text(text)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "files"),
    [
        ("store.py:app", {"store.py": PLAIN}),
        ("store", {"store.py": PLAIN}),
        ("my-store.py", {"my-store.py": PLAIN.replace("app", "queue")}),
        ("./pkg/store.py:app", {**RELATIVE, "pkg/__init__.py": ""}),
        ("pkg/store:app", RELATIVE),
        ("src/pkg/", {"src/pkg/__init__.py": PLAIN}),
        ("../other/a.py", {"../other/a.py": APP + "from b import VALUE\n" + HANDLER, "../other/b.py": "VALUE = 42"}),
        (
            "pkg/store.py",
            {
                "pkg/store.py": APP + "import pkg.tasks",
                "pkg/tasks.py": "from pkg.store import app\nVALUE = 42\n" + HANDLER,
            },
        ),
    ],
)
def test_a_program_named_by_file_or_module_runs_jobs_in_child_processes(rota: Rota, psql: Psql, name, files):
    write(rota, files)
    psql(rota.dsn, "SELECT rota.enqueue('answer')")
    with rota.start("worker", name) as worker:
        worker.says("worker started")
        ended = until(lambda: psql(rota.dsn, "SELECT state, result, last_error FROM rota.ended_jobs"), "the job's end")
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0
    assert ended == "done|42|"


@pytest.mark.ci
@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("1 / 0", "ZeroDivisionError: division by zero."),
        ("def (", "SyntaxError: invalid syntax"),
        ("import not_installed", "it needs the module 'not_installed'."),
        ("import store.missing", "it needs the module 'store.missing'."),
        ("raise SystemExit(0)", "it called sys.exit(0) during the import."),
    ],
)
def test_an_import_error_shows_its_traceback_once(rota: Rota, line, reason):
    write(rota, {"store.py": "import helper", "helper.py": f"\n\n{line}\n"})
    for done in rota.each(("worker", "store:app", "--processes", "3"), ("worker", "store.py", "--alone")):
        assert (done.status, done.out) == (2, "")
        assert done.err.count(f'File "{rota.folder / "store.py"}", line 1') == 1
        assert done.err.count(f'File "{rota.folder / "helper.py"}", line 3') == 1
        assert "importlib" not in done.err
        assert done.err.splitlines()[-1].startswith(f"rota: store cannot be imported: {reason}")


def test_a_traceback_hides_passwords(rota: Rota):
    write(rota, {"store.py": "raise ValueError('postgresql://app:hunter2@db/shop')"})
    done = rota("worker", "store:app")
    assert "Traceback" in done.err and "hunter2" not in done.err


def test_a_refused_declaration_names_its_file_and_line(rota: Rota):
    write(rota, {"store.py": APP + "app.job('a')(lambda ctx: 1)\napp.job('a')(lambda ctx: 2)"})
    refused(rota("worker", "store:app"), f'File "{rota.folder / "store.py"}", line 4', status=2)


def test_a_program_that_is_not_found_gets_one_line(rota: Rota):
    two_apps = "import rota\none, two = rota.App(), rota.App()"
    write(rota, {"two.py": two_apps, "queue.py": PLAIN, "a.b.py": PLAIN, "pkg/__init__.py": ""})
    cases = {
        "gone.py:app": f"There is no file '{rota.folder / 'gone.py'}'.",
        "pkg.gone.store:app": "There is no module 'pkg.gone.store' here.",
        "shop.app": "Did you mean shop:app?",
        ".shop:app": "is a relative module name",
        "shop.py:other": "shop.py:other is not a rota.App. Did you mean shop.py:app?",
        "two.py": "two.py has several apps (one, two): name one, as in two.py:one.",
        "queue.py": "the module name 'queue' is taken by",
        "queue:app": "the module name 'queue' is taken by",
        "a.b.py": "its name contains a dot",
    }
    for message, done in zip(cases.values(), rota.each(*(("worker", name) for name in cases)), strict=True):
        refused(done, message, status=2)
