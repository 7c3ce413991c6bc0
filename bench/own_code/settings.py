"""The settings of the Django project. The script runs without Rota's app."""

import json
import os

SECRET_KEY = "benchmark"
INSTALLED_APPS = ["django.contrib.contenttypes", *json.loads(os.environ["BENCH_APPS"])]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", **json.loads(os.environ["BENCH_DATABASE"])}}
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates"}]
