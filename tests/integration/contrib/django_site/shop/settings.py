"""The shop's Django settings. SHOP_DATABASE holds the entry of DATABASES, as JSON."""

import json
import os
from pathlib import Path

_database = json.loads(os.environ["SHOP_DATABASE"])

SECRET_KEY = "for tests only"
USE_TZ = True
ALLOWED_HOSTS = ["testserver"]
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = [
    "django.contrib.admin",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.messages",
    "django.contrib.sessions",
    "rota.contrib.django",
    "shop",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
]
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
            ]
        },
    }
]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "CONN_MAX_AGE": 60, "CONN_HEALTH_CHECKS": True, **_database}
}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
ROTA_APP = "shop.jobs:app"
if "SHOP_APART" in os.environ:
    # The shop's own data is in that file, and the jobs have a database and a schema of their own.
    DATABASES = {
        "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SHOP_APART"]},
        "jobs": DATABASES["default"],
    }
    ROTA_DATABASE = "jobs"
if "SHOP_ARCHIVE" in os.environ:
    DATABASES["archive"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": Path(os.environ["SHOP_ARCHIVE"])}
INSTALLED_APPS += json.loads(os.environ.get("SHOP_MORE_APPS", "[]"))
DATABASE_ROUTERS = json.loads(os.environ.get("SHOP_ROUTERS", "[]"))
ROTA_SCHEMA = os.environ.get("SHOP_SCHEMA", "work" if "SHOP_APART" in os.environ else "rota")
