"""Plants small bugs in pure modules with mutmut, one at a time, and lists those that no test notices.

Each mutant runs against the unit tests of its module's folder, and the other unit and property tests that import the
module. These all belong to `./dev test`, so the score of that command is at least as high.
"""

import argparse
import contextlib
import json
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from random import Random
from typing import Final

from mutmut.mutation.diff_apply import get_diff_for_mutant
from mutmut.mutation.file_mutation import mutate_file_contents

ROOT: Final = Path(__file__).parents[1]
SOURCE: Final = Path("src/rota")
WORK: Final = ROOT / "build" / "mutate"
"""mutmut reads its settings from the current folder, so it runs in a folder of its own."""
IMPORTED_BY_TESTS: Final = ("bench", "docs", "tools")
MUTMUT: Final = str(Path(sys.executable).with_name("mutmut"))
KILLED: Final = {"killed", "timeout"}
HANG_S: Final = 30
"""A mutant is killed if a test takes this long. mutmut itself would wait 15 times as long as all its tests take."""


def find_modules(paths: list[Path]) -> list[Path]:
    """Returns the named files, and those directly in the named folders, relative to the repository."""
    modules: set[Path] = set()
    for path in paths:
        if not path.exists() or not path.resolve().is_relative_to(ROOT / SOURCE):
            sys.exit(f"./dev mutate: {path} is not a file or a folder in {SOURCE}.")
        relative = path.resolve().relative_to(ROOT)
        if path.is_dir():
            modules.update(relative / file.name for file in path.glob("[!_]*.py"))
        else:
            modules.add(relative)
    return sorted(modules)


def import_name(module: Path) -> str:
    return ".".join(module.relative_to(SOURCE.parent).with_suffix("").parts)


def find_tests(modules: list[Path]) -> list[Path]:
    folders = {ROOT / "tests/unit" / module.parent.relative_to(SOURCE) for module in modules}
    names = "|".join(re.escape(import_name(module)) for module in modules)
    imports = re.compile(rf"^from ({names}) import", re.MULTILINE)
    candidates = [*ROOT.glob("tests/unit/**/test_*.py"), *ROOT.glob("tests/property/test_*.py")]
    return sorted(
        test.relative_to(ROOT)
        for test in candidates
        if test.parent in folders or imports.search(test.read_text("utf-8"))
    )


def prepare(modules: list[Path], tests: list[Path]) -> None:
    shutil.rmtree(WORK, ignore_errors=True)
    for folder in ("src", "tests", *IMPORTED_BY_TESTS):
        shutil.copytree(ROOT / folder, WORK / folder)
    settings = {
        "source_paths": [str(SOURCE)],
        "only_mutate": [str(module) for module in modules],
        "also_copy": IMPORTED_BY_TESTS,
        "pytest_add_cli_args_test_selection": [str(test) for test in tests],
        "pytest_add_cli_args": ["-m", "not ci and not soak", "-p", "no:cacheprovider", f"--timeout={HANG_S}"],
        # Every string also has a mutant with other text, which these two would repeat.
        "disable_mutation_types": ["string.lower", "string.upper"],
        "use_git_change_detection": False,
    }
    lines = [f"{key} = {json.dumps(value)}\n" for key, value in settings.items()]
    project = (ROOT / "pyproject.toml").read_text("utf-8")
    (WORK / "pyproject.toml").write_text(f"{project}\n[tool.mutmut]\n{''.join(lines)}", "utf-8")


def list_mutants(modules: list[Path]) -> dict[str, Path]:
    """Returns the module of each mutant, by the mutant's name."""
    mutants = {}
    for module in modules:
        for name in mutate_file_contents(str(module), module.read_text("utf-8")).mutant_names:
            mutants[f"{import_name(module)}.{name}"] = module
    return mutants


def run(names: list[str]) -> dict[str, str]:
    """Tests the mutants, and returns the status of each."""
    if subprocess.run([MUTMUT, "run", *names], stdout=sys.stderr, check=False).returncode:  # noqa: S603
        sys.exit("./dev mutate: mutmut failed. The tests must pass without a mutant.")
    results = subprocess.run([MUTMUT, "results", "--all=true"], capture_output=True, text=True, check=True)  # noqa: S603
    statuses = dict(line.strip().split(": ") for line in results.stdout.splitlines())
    return {name: statuses[name] for name in names}


def report(statuses: dict[str, str], module_of: dict[str, Path]) -> None:
    """Prints the change of each mutant that survived, and then the scores."""
    kills: dict[Path | str, list[bool]] = defaultdict(list)
    for name, status in statuses.items():
        kills[module_of[name]].append(status in KILLED)
        if status not in KILLED:
            print(f"\n{name}: {status}")
            diff = get_diff_for_mutant(name, path=module_of[name]).splitlines()
            print(*(line for line in diff[2:] if line.startswith(("-", "+"))), sep="\n")
    kills["all"] = [status in KILLED for status in statuses.values()]
    print("\nKilled:")
    for label, killed in kills.items():
        print(f"{sum(killed) / len(killed):6.1%} {sum(killed):5} of {len(killed):<5} {label}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="./dev mutate", description=__doc__)
    parser.add_argument("paths", nargs="+", type=Path, metavar="PATH", help="a module, or a folder of modules")
    parser.add_argument("--sample", type=int, metavar="N", help="test only this many mutants, drawn at random")
    parser.add_argument("--seed", type=int, default=1, help="of the sample (default: 1)")
    arguments = parser.parse_args()
    if arguments.sample is not None and arguments.sample < 1:
        parser.error("--sample must be at least 1")

    modules = find_modules(arguments.paths)
    tests = find_tests(modules)
    if not modules or not tests:
        sys.exit("./dev mutate: these paths have no module with a unit test.")
    prepare(modules, tests)
    with contextlib.chdir(WORK):
        module_of = list_mutants(modules)
        names = sorted(module_of)
        if not names:
            sys.exit("./dev mutate: these modules have no function that mutmut can change.")
        if arguments.sample is not None and arguments.sample < len(names):
            names = sorted(Random(arguments.seed).sample(names, arguments.sample))  # noqa: S311
        print(f"Testing {len(names)} of {len(module_of)} mutants with {len(tests)} test files …", flush=True)
        report(run(names), module_of)


if __name__ == "__main__":
    main()
