"""Django's ROTA_APP takes the same forms as `rota worker`."""

import sys

import pytest

from tests.integration.programs import run

pytestmark = pytest.mark.ci

SETTINGS = """
INSTALLED_APPS = ["rota.contrib.django"]
DATABASES = {{"default": {{"ENGINE": "django.db.backends.postgresql", "NAME": "unused", "HOST": {host!r}}}}}
ROTA_APP = {name!r}
"""
ENVIRON = {"DJANGO_SETTINGS_MODULE": "settings"}


def project(folder, *, name, jobs):
    (folder / "shop").mkdir()
    (folder / "shop/__init__.py").touch()
    (folder / "shop/jobs.py").write_text(jobs)
    (folder / "settings.py").write_text(SETTINGS.format(name=name, host=str(folder)))


@pytest.mark.matrix
@pytest.mark.parametrize("name", ["shop/jobs.py:app", "shop.jobs"])
def test_the_setting_may_name_a_file_or_omit_the_attribute(tmp_path, name):
    project(tmp_path, name=name, jobs="import rota\napp = rota.App()")
    code = "from rota.contrib.django.worker import app; import shop.jobs; print(app is shop.jobs.app)"
    done = run([sys.executable, "-c", code], folder=tmp_path, environ=ENVIRON)
    assert (done.out, done.err) == ("True\n", "")


@pytest.mark.soak
def test_an_import_error_of_the_jobs_module_shows_its_file_and_line(tmp_path):
    project(tmp_path, name="shop.jobs:app", jobs="\n1 / 0")
    argv = [sys.executable, "-m", "django", "rota", "worker", "--processes", "2"]
    done = run(argv, folder=tmp_path, environ=ENVIRON)
    assert done.status == 2
    assert done.err.count(f'File "{tmp_path / "shop/jobs.py"}", line 2') == 1
    assert done.err.splitlines()[-1] == "rota: shop.jobs cannot be imported: ZeroDivisionError: division by zero."
