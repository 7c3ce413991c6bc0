"""Rota's migration 0012."""

from typing import Any, ClassVar

from django.db import migrations

from rota.contrib.django.operations import RotaStep


class Migration(migrations.Migration):
    """The next."""

    dependencies: ClassVar[list[Any]] = [("rota", "0011_one_by_one")]
    operations: ClassVar[list[Any]] = [RotaStep(12)]
