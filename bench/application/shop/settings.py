"""Django's settings. Unless the system has persistent connections, each job opens its own, as by default."""

import os

from psycopg.conninfo import conninfo_to_dict

QUEUE = os.environ["BENCH_QUEUE"]
WITH_PANDAS = bool(os.environ["BENCH_PANDAS"])
PERSISTENT = bool(os.environ["BENCH_PERSISTENT"])

SECRET_KEY = "benchmark"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "bench.application.shop"]

_options = conninfo_to_dict(os.environ["BENCH_DSN"])
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": _options["dbname"],
        "CONN_MAX_AGE": 600 if PERSISTENT else 0,
        **{name.upper(): _options.get(name, "") for name in ("host", "port", "user", "password")},
    }
}

if QUEUE == "rota":
    INSTALLED_APPS += ["rota.contrib.django"]
    TASKS = {"default": {"BACKEND": "rota.contrib.django.RotaBackend"}}
elif QUEUE == "procrastinate":
    INSTALLED_APPS += ["procrastinate.contrib.django"]
