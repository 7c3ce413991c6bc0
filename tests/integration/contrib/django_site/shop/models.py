"""The shop's models."""

from django.db import models


class Video(models.Model):
    """One video."""

    path = models.TextField()
    thumbnail = models.TextField(null=True)
