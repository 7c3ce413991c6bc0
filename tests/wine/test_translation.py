"""The translation for Python 3.14. These tests need no Wine."""

import os
import subprocess
import sys
import traceback

import pytest

from tests.wine.backports import run_lazily
from tests.wine.translation import translated, write_translation

MODULE = """
lazy import absent_module
lazy from os import (
    sep as input,
    path,
)

AT_IMPORT = input

def base_name():
    return path.basename("a/b")

def fail():
    return absent_module
"""


def test_a_lazy_import_runs_where_its_name_is_first_used():
    module = {"__name__": "example", "__run_lazily__": run_lazily}
    exec(translated(MODULE, "example.py"), module)
    assert module["AT_IMPORT"] == os.sep
    assert "path" not in module
    assert module["base_name"]() == "b"
    with pytest.raises(ModuleNotFoundError) as raised:
        module["fail"]()
    assert ("example.py", 14) in [(frame.filename, frame.lineno) for frame in traceback.extract_tb(raised.tb)]


@pytest.mark.parametrize(
    "expression",
    [
        "[*row for row in ['ab', 'c'] if row != 'c']",
        "'é', sorted(*row\n for row in {*[part, 'x'] for part in ['ab']}), {*row for row in ['ab']}",
        "{**row for row in [{'a': 1}, {'a': 2, 'b': 3}]}",
    ],
)
def test_a_comprehension_has_the_same_value_without_unpacking(expression):
    code = translated(expression, "example.py")
    assert "*row" not in code and "*[" not in code
    assert eval(code) == eval(expression)


def test_the_names_of_the_translated_package_load_on_first_use(tmp_path):
    write_translation(tmp_path / "src")
    code = "import sys, rota; assert 'rota.app' not in sys.modules; from rota import *; print(type(rota).__name__)"
    environ = os.environ | {"PYTHONPATH": str(tmp_path / "src")}
    assert subprocess.check_output([sys.executable, "-c", code], env=environ, text=True) == "LazyModule\n"
