"""A pytest plugin that selects and orders the tests of a run, and lists its slowest files.

A run has the level `test` of `tests/levels.py`, unless it names tests by a path, `-k` or `-m`.
Then all matching tests run.
"""

import json
from collections import Counter
from pathlib import Path
from typing import Final

import pytest

from tests.levels import is_quick, level_of_file, levels_of
from tests.order import rank

HERE: Final = Path(__file__).parent
SLOWEST_FILES: Final = 10


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="only the tests for the edit loop; see tests/levels.py")
    parser.addoption("--save-passed", type=Path, metavar="FILE", help="write the IDs of the tests that pass to a file")
    parser.addoption("--except-passed", type=Path, metavar="FILE", help="leave out the tests in that file")


def pytest_configure(config: pytest.Config) -> None:
    """Leaves the order of files to `tests.order`. pytest-xdist would sort them by number of tests, not by duration."""
    config.option.loadscopereorder = False


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Avoids importing the files that a run leaves out. pytest always collects a file that the command line names."""
    if not (collection_path.match("test_*.py") and collection_path.is_relative_to(HERE)):
        return None
    if config.option.quick and not is_quick(_name_of(collection_path)):
        return True
    level = level_of_file(collection_path)
    if level == "soak" and config.option.markexpr == "not soak":
        return True
    if level != "test" and not _names_tests(config):
        return True
    return None


@pytest.hookimpl(tryfirst=True)  # before pytest applies -m
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    quick, passed_file = config.option.quick, config.option.except_passed
    passed = set(json.loads(passed_file.read_text())) if passed_file and passed_file.exists() else set()
    every_level = _names_tests(config) and not quick
    files = {path: _name_of(path) for path in {item.path for item in items}}
    kept, left_out = [], []
    for item, level in zip(items, levels_of(items, files), strict=True):
        if level != "test":
            item.add_marker(level)
        is_wanted = (level == "test" or every_level) and not (quick and item.get_closest_marker("slow"))
        (kept if is_wanted and item.nodeid not in passed else left_out).append(item)
    config.hook.pytest_deselected(items=left_out)
    items[:] = kept


@pytest.hookimpl(trylast=True, specname="pytest_collection_modifyitems")  # after pytest has grouped them by fixture
def pytest_order_files(items: list[pytest.Item]) -> None:
    ranks = {path: rank(_name_of(path)) for path in {item.path for item in items}}
    items.sort(key=lambda item: ranks[item.path])


def pytest_terminal_summary(terminalreporter: "pytest.TerminalReporter", config: pytest.Config) -> None:
    if config.option.save_passed:
        passed = terminalreporter.stats.get("passed", [])
        config.option.save_passed.write_text(json.dumps([report.nodeid for report in passed]))
    seconds = Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                seconds[report.fspath] += report.duration
    if len(seconds) > 1:
        terminalreporter.section("slowest files")
        for file, total in seconds.most_common(SLOWEST_FILES):
            terminalreporter.line(f"{total:7.1f} s  {file}")


def _names_tests(config: pytest.Config) -> bool:
    return bool(config.option.keyword or config.option.markexpr) or config.args_source is config.ArgsSource.ARGS


def _name_of(path: Path) -> str:
    return path.relative_to(HERE).as_posix()
