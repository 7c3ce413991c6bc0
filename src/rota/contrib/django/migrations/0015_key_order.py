"""Rota's migration 0015."""

from typing import Any, ClassVar

from django.db import migrations

from rota.contrib.django.operations import RotaStep


class Migration(migrations.Migration):
    """The next."""

    dependencies: ClassVar[list[Any]] = [("rota", "0014_successes_alone")]
    operations: ClassVar[list[Any]] = [RotaStep(15)]
