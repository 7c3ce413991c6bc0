"""Rota's migration 0064."""

from typing import Any, ClassVar

from django.db import migrations

from rota.contrib.django.operations import RotaStep


class Migration(migrations.Migration):
    """Applies the SQL migration of the same number."""

    dependencies: ClassVar[list[Any]] = [("rota", "0063_schedule_options")]
    operations: ClassVar[list[Any]] = [RotaStep(64)]
