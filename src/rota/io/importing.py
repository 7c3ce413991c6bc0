"""Imports the object that a user names as `module:attribute` or `path/to/file.py:attribute`."""

import importlib
import os
import re
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from typing import Final

from rota.errors import RotaError, SettingsError
from rota.io.logs.redaction import redact_whole

DEFAULT_ATTRIBUTE: Final = "app"
_RELATIVE_IMPORT: Final = re.compile(rb"^\s*from\s+\.", re.MULTILINE)
_ROTA_FOLDER: Final = Path(__file__).parents[1]


class ProgramImportError(SettingsError):
    """The user's program raised an exception during import. `traceback` is the text to show, or None."""

    def __init__(self, message: str, *, traceback: str | None = None) -> None:
        super().__init__(message)
        self.traceback = traceback


def import_app[T](name: str, app_type: type[T]) -> T:
    """Imports a program and returns its app.

    Args:
        name: A module or a file, optionally followed by `:attribute`. Without an attribute, the result is `app`, or
            else the only instance of `app_type` in the module.
        app_type: `rota.App`, which this layer cannot import.

    Raises:
        SettingsError: The program or its app was not found.
        ProgramImportError: The program raised an exception.
    """
    source, colon, attribute = name.strip().partition(":")
    if not source or source.strip(".") == "" or (colon and not attribute):
        raise SettingsError(f"{name!r} does not name a program: use module:attribute, such as shop:app.")
    add_working_folder()
    module = _import_file(source) if _is_path(source) else import_module(source)
    apps = {key: value for key, value in vars(module).items() if isinstance(value, app_type)}
    if not attribute and DEFAULT_ATTRIBUTE not in apps and apps:
        if len({id(app) for app in apps.values()}) > 1:
            raise SettingsError(f"{source} has several apps ({', '.join(apps)}): name one, as in {source}:{min(apps)}.")
        return next(iter(apps.values()))
    attribute = attribute or DEFAULT_ATTRIBUTE
    found: object = module
    for part in attribute.split("."):
        found = getattr(found, part, None)
    if isinstance(found, app_type):
        return found
    if (local := Path(f"{source}.py")).is_file():
        _require_same_file(module, local)
    raise SettingsError(
        f"{source}:{attribute} is not a rota.App{'' if found is None else f' but a {type(found).__name__}'}."
        + (f" Did you mean {source}:{min(apps)}?" if apps else "")
    )


def add_working_folder() -> None:
    """Makes the modules in the working folder importable."""
    if (folder := str(Path.cwd())) not in sys.path:
        sys.path.insert(0, folder)


def _is_path(source: str) -> bool:
    # `shop.py` is also the name of the module in shop/py.py.
    return "/" in source or (source.endswith(".py") and not Path(*source.split(".")).with_suffix(".py").is_file())


def _import_file(source: str) -> ModuleType:
    """Imports a file as a regular module, so that the program and child processes can import it by the same name."""
    path = Path(os.path.abspath(os.path.expanduser(source)))
    candidates = [path] if path.suffix == ".py" else [path / "__init__.py", Path(f"{path}.py")]
    file = next((candidate for candidate in candidates if candidate.is_file()), None)
    if file is None:
        raise SettingsError(f"There is no file {str(candidates[-1])!r}. Check the path and the working folder.")
    root = _import_root(file)
    parts = (file.parent if file.stem == "__init__" else file.with_suffix("")).relative_to(root).parts
    if any("." in part for part in parts):
        raise SettingsError(f"{source} cannot be imported because its name contains a dot. Rename it.")
    if sys.path[0] != str(root):
        sys.path.insert(0, str(root))
    module = import_module(".".join(parts))
    _require_same_file(module, file)
    # If the program imports this file under another name (`pkg.shop` beside `shop`), its handlers are on that copy.
    copies = (
        other
        for other_name, other in list(sys.modules.items())
        if other is not module and other_name.rpartition(".")[2] == parts[-1] and _is_from(other, file)
    )
    return next(copies, module)


def _import_root(file: Path) -> Path:
    """Returns the folder to put on `sys.path`: the parent of the file's top package, or else the file's own folder."""
    root = file.parent
    if not (root / "__init__.py").is_file() and _RELATIVE_IMPORT.search(file.read_bytes()):
        # Only a member of a package has relative imports, so this is a namespace package.
        return Path.cwd() if root.parent.is_relative_to(Path.cwd()) else root.parent
    while (root / "__init__.py").is_file() and root.name.isidentifier():
        root = root.parent
    return root


def _is_from(module: object, file: Path) -> bool:
    origin = getattr(module, "__file__", None)
    return isinstance(origin, str) and Path(origin).resolve() == file.resolve()


def _require_same_file(module: ModuleType, file: Path) -> None:
    if not _is_from(module, file):
        origin = getattr(module, "__file__", None) or "Python itself"
        raise SettingsError(
            f"{file} cannot be imported: the module name {module.__name__!r} is taken by {origin}. Rename the file."
        )


def import_module(name: str) -> ModuleType:
    """Imports one of the user's modules.

    Raises:
        SettingsError: There is no such module.
        ProgramImportError: The module raised an exception.
    """
    if name.startswith("."):
        raise SettingsError(f"{name!r} is a relative module name: give the full name, such as shop.jobs:app.")
    with program_errors(name):
        return importlib.import_module(name)


@contextmanager
def program_errors(name: str) -> Iterator[None]:
    """Raises the errors of `import_module` for a block that imports parts of the program `name`."""
    try:
        yield
    except ProgramImportError:
        raise
    except (Exception, SystemExit) as error:
        report = _report_of(error)
        report.stack[:] = [frame for frame in report.stack if not _is_import_machinery(frame.filename)]
        if isinstance(error, ModuleNotFoundError) and not report.stack:
            raise SettingsError(_missing_module_message(name)) from None
        raise _import_error(name, error, report) from error


def _report_of(error: BaseException) -> traceback.TracebackException:
    if not isinstance(error, ModuleNotFoundError):
        return traceback.TracebackException.from_exception(error)
    # With a name, Python would import the missing module's package for a hint. That may be what has just failed.
    missing, error.name = error.name, None
    try:
        return traceback.TracebackException.from_exception(error)
    finally:
        error.name = missing


def _is_import_machinery(filename: str) -> bool:
    return filename in (__file__, importlib.__file__) or filename.startswith("<frozen importlib")


def _missing_module_message(name: str) -> str:
    parent, _, last = name.rpartition(".")
    if hasattr(sys.modules.get(parent), last):
        return f"There is no module {name!r} here. Did you mean {parent}:{last}?"
    return f"There is no module {name!r} here. Run this in the folder that holds it, or set PYTHONPATH."


def _import_error(name: str, error: BaseException, report: traceback.TracebackException) -> ProgramImportError:
    if isinstance(error, RotaError):
        # Rota's own message explains the error, and lacks only the line in the program that caused it.
        frames = [frame for frame in report.stack if not Path(frame.filename).is_relative_to(_ROTA_FOLDER)]
        location = f' (File "{frames[-1].filename}", line {frames[-1].lineno})' if frames else ""
        return ProgramImportError(f"{name} cannot be imported: {type(error).__name__}: {error}{location}")
    if isinstance(error, SystemExit):
        reason = f"it called sys.exit({error.code!r}) during the import"
    elif isinstance(error, ModuleNotFoundError) and error.name:
        reason = f"it needs the module {error.name!r}"
    else:
        first_line = str(error).strip().partition("\n")[0].rstrip(".")
        reason = f"{type(error).__name__}: {first_line}" if first_line else type(error).__name__
    return ProgramImportError(
        redact_whole(f"{name} cannot be imported: {reason}."), traceback=redact_whole("".join(report.format()))
    )
