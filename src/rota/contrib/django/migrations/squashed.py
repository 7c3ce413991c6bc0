"""Creates the current schema in one step, in a database that has none of the numbered migrations.

The name has no number, so that `0001` and `__first__` mean the first migration. Never extend the range: a project's
applied migration may depend on this one, and would then precede its dependency.
"""

import importlib
import pkgutil
from typing import Final

from django.db import migrations

from rota.contrib.django.operations import RotaStep

_LAST: Final = 76
_NAMES: Final = sorted(module.name for module in pkgutil.iter_modules(importlib.import_module(__package__).__path__))
_, _CREATE_MODEL = importlib.import_module(".0001_jobs", __package__).Migration.operations


class Migration(migrations.Migration):
    """Replaces the numbered migrations."""

    initial = True
    replaces = tuple(("rota", name) for name in _NAMES[:_LAST])
    operations = (RotaStep(_LAST, first=1), _CREATE_MODEL)
