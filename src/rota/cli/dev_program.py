"""The program of `rota dev`: the files that it depends on, and the settings of its workers after a reload."""

import os
import sys
from dataclasses import replace
from pathlib import Path

from rota.cli import django_project, messages
from rota.cli.env_file import ENV_FILES
from rota.cli.options import load_app, read_settings
from rota.cli.source_watcher import IGNORED_NAMES, SourceWatcher
from rota.formats.hints import ROTA
from rota.settings import Settings, path_of
from rota.settings.loading import FILE_NAME, FILE_VARIABLE

_ROTA_FOLDER = Path(__file__).resolve().parents[1]


class DevProgram:
    """Imports a program once. After a reload only the workers import it, each in a new process.

    Args:
        name: The program.
        is_from_settings: Whether the name is from the setting `app`, which a reload may change.
        dsn: The database, which overrides the program's own.
        fixed: The variables that no env file overrides.

    Attributes:
        name: The current name of the program.
        app: Its app as it was at the start.

    Raises:
        SettingsError: The program cannot be imported, or one of its handlers is invalid.
    """

    def __init__(self, name: str, *, is_from_settings: bool, dsn: str | None, fixed: dict[str, str]) -> None:
        self._fixed = fixed
        self.name = name
        self._is_from_settings = is_from_settings
        self._configured = read_settings()
        self._environ, modules = dict(os.environ), set(sys.modules)
        self.app = load_app(name, dsn=dsn)
        self.app._taken()
        self._modules = [module for key, module in list(sys.modules.items()) if key not in modules]

    def watcher(self, *, data_folder: Path | None) -> SourceWatcher:
        """Watches the working folder, the program's modules outside it, the settings file and the env files."""
        here, settings = Path.cwd(), self.app.settings
        libraries = [_ROTA_FOLDER, *(Path(prefix, "lib").resolve() for prefix in (sys.prefix, sys.base_prefix))]
        origins = (vars(module).get("__file__") for module in self._modules if hasattr(module, "__dict__"))
        folders = {Path(origin).parent.resolve() for origin in origins if isinstance(origin, str)}
        roots = {
            folder
            for folder in folders
            if IGNORED_NAMES.isdisjoint(folder.parts) and not any(map(folder.is_relative_to, libraries))
        }
        objects = settings.objects.removeprefix("folder:") if settings.objects else None
        data = (data_folder, objects, settings.runner_state, settings.runner_scratch, settings.runner_image_store)
        settings_file = here / path_of(self._environ.get(FILE_VARIABLE, "").strip() or FILE_NAME)
        return SourceWatcher(
            [here, *sorted(roots)],
            # Many programs load `.env` themselves.
            files=[settings_file, here / ".env", *ENV_FILES.paths],
            ignored={path_of(folder).resolve() for folder in data if folder},
        )

    def reread_settings(self) -> Settings:
        """Reads the env files and the settings again, and returns the settings for new workers.

        Raises:
            SettingsError: A file or a setting is invalid.
        """
        # The variables that the program set during its import would hide the values that it sets in the new workers.
        for variable in os.environ.keys() - self._environ.keys():
            os.environ.pop(variable)
        os.environ.update(self._environ)
        ENV_FILES.reload()
        os.environ.update(self._fixed)
        self._environ = dict(os.environ)
        current, first = read_settings(), self.app.settings
        if self._is_from_settings:
            self.name = django_project.program(current.app) or self.name
        before = self._configured
        if (current.dsn, current.databases, current.schema) != (before.dsn, before.databases, before.schema):
            messages.warn(f"The setting dsn or schema has changed. Restart {ROTA} dev to apply it.", as_json=False)
        # The program may have set its role in code.
        role = first.role if current.role == self._configured.role else current.role
        return replace(
            current, dsn=first.dsn, databases=first.databases, database=first.database, schema=first.schema, role=role
        )
