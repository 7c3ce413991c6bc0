"""A task sees exactly the patches that docs/reference/patches.md lists for its kind of program."""

import ast
import json
import re
import shutil
import sys
from pathlib import Path

import pytest

from tests.integration.programs import until
from tests.integration.sites import Site
from tests.pages import ROOT, SOURCE

PAGE = (ROOT / "docs/reference/patches.md").read_text()
OWN_OPEN = {"bz2._builtin_open", "tarfile.bltn_open", "tokenize._builtin_open"}
"""References to `open`, which are patched or not depending on the order of imports."""
TASKS = """
from patch_probe import replaced
AT_IMPORT = replaced()

@app.task
def thread():
    return replaced()

@app.task
async def coroutine():
    return replaced()

@app.task(isolation="process")
def child():
    return replaced()

@app.task
def at_import():
    return AT_IMPORT
"""
NO_AUDIT_HOOK = """
import sys
sys.addaudithook(lambda event, _: event == "sys.addaudithook" and open("audited", "w").close())
"""


@pytest.fixture
def site(migrated_dsn, tmp_path):
    with Site(tmp_path / "site", migrated_dsn, {}) as site:
        shutil.copy(Path(__file__).with_name("patch_probe.py"), site.folder)
        yield site


def listed(*headings):
    """Returns the names in the first column of the tables under these headings."""
    sections = [PAGE.partition(f"# {heading}\n")[2].partition("\n#")[0] for heading in headings]
    assert all(sections)
    cells = re.findall(r"^\| (`[^|]+) \|", "\n".join(sections), flags=re.MULTILINE)
    return {name for cell in cells for name in re.findall(r"`([\w.]+)`", cell)}


def seen(site, *tasks):
    for task in tasks:
        site.sql("SELECT rota.enqueue(%s)", task)
    return [set(result) for _, result in site.outcomes()]


@pytest.mark.skipif(sys.platform != "linux", reason="the functions of an import differ by system")
def test_a_plain_program_runs_without_the_patches_of_its_import(site):
    site.write(TASKS)
    site.write(NO_AUDIT_HOOK, name="sitecustomize.py", header="")
    site.worker(PYTHONPATH=str(site.folder))
    thread, coroutine, child, at_import = seen(site, "thread", "coroutine", "child", "at_import")
    assert thread == child == coroutine - {"loop.run_in_executor"}
    assert coroutine == listed("In every worker")
    draws = {name for name in at_import if name.startswith("random.")}
    assert at_import - draws - OWN_OPEN == listed("During the import", "With an exit hook") - draws - OWN_OPEN
    assert not (site.folder / "audited").exists()


EXIT_HOOK = """
import atexit, glob, pickle

@atexit.register
def clean_up():
    for path in glob.glob("made-*"):
        try:
            os.remove(path)
        except PermissionError:
            pass
    pathlib.Path("cleaned").touch()

@app.task
def make(name: str):
    pathlib.Path(f"made-{name}").touch()
    assert os.open in os.supports_dir_fd and pickle.loads(pickle.dumps(os.mkdir)) is os.mkdir
    return replaced()

@app.task(isolation="process")
def make_in_child(name: str):
    return make(name)
"""


@pytest.mark.parametrize("fork", ["true", pytest.param("false", marks=pytest.mark.ci)])
def test_an_exit_hook_deletes_the_files_of_its_own_jobs_and_no_others(site, fork):
    site.write(TASKS + EXIT_HOOK)
    site.worker("--alone", "--max-jobs-per-child=1", ROTA_FORK=fork)
    for task in ("make", "make_in_child"):
        site.sql("SELECT rota.enqueue(%s, %s)", task, json.dumps({"name": task}))
        site.outcomes()
    until((site.folder / "cleaned").exists, "the child has run its hooks")
    assert [path.name for path in site.folder.glob("made-*")] == ["made-make"]
    for patches in seen(site):
        assert patches - OWN_OPEN == listed("In every worker", "With an exit hook") - OWN_OPEN - {
            "loop.run_in_executor"
        }


@pytest.mark.ci
def test_without_an_exit_hook_a_child_still_deletes_its_temporary_folders(site):
    site.write("""
        import tempfile, weakref
        weakref.finalize(app, print).detach()  # This registers the hook that runs all finalizers.

        @app.task(isolation="process")
        def child():
            app.scratch = tempfile.TemporaryDirectory(dir=".")
            return app.scratch.name
    """)
    site.sql("SELECT rota.enqueue('child')")
    site.worker("--max-jobs-per-child=1")
    ((_, folder),) = site.outcomes()
    until(lambda: not (site.folder / folder).exists(), "the folder is gone")


DJANGO_SETTINGS = """
from psycopg.conninfo import conninfo_to_dict

SECRET_KEY, INSTALLED_APPS = "test", ["django.contrib.contenttypes", "rota.contrib.django"]
OPTIONS = conninfo_to_dict(os.environ["ROTA_DSN"])
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": OPTIONS.pop("dbname"), "OPTIONS": OPTIONS}}
"""


@pytest.mark.ci
def test_django_is_patched_only_once_a_job_runs(site):
    site.write(DJANGO_SETTINGS, name="conf.py", header="import os\n")
    site.write(
        TASKS, header="import django; django.setup()\nfrom rota.contrib.django import make_app\napp = make_app()\n"
    )
    site.environ["DJANGO_SETTINGS_MODULE"] = "conf"
    assert site.run("print(replaced())") == "[]"
    site.worker()
    expected = listed("In every worker", "In a worker with Django") - {"loop.run_in_executor", "getconn", "fetchmany"}
    for patches in seen(site, "thread", "child"):
        assert {".".join(name.split(".")[-2:]) for name in patches} == expected


def test_the_page_names_each_patch_in_the_source():
    names = {
        call.args[1].value
        for path in SOURCE.rglob("*.py")
        if "patches.install" in (text := path.read_text())
        for call in ast.walk(ast.parse(text))
        if isinstance(call, ast.Call)
        and ast.unparse(call.func) in ("patches.install", "install")
        and isinstance(call.args[1], ast.Constant)
    }
    assert names and {name for name in names if not re.search(rf"[`.]{name}`", PAGE)} == set()
