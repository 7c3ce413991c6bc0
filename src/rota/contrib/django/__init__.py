"""Rota for Django: a backend for `django.tasks`, tables through `manage.py migrate`, and jobs in the admin.

```python
# settings.py
INSTALLED_APPS = [..., "rota.contrib.django"]
TASKS = {"default": {"BACKEND": "rota.contrib.django.RotaBackend"}}

# shop/tasks.py
from django.tasks import task


@task
def thumbnail(path): ...


# In a view. The job commits with the current transaction; on_commit is not needed.
thumbnail.enqueue("a.mp4")
```

`manage.py rota worker` runs the tasks. For Rota's own tasks, create an app with `make_app`. docs/guide/django.md
lists the Django settings. Rota's own settings go into one dictionary: `ROTA = {"keep_days": 30}`.
"""

from typing import Any

from rota.contrib.django import observing as _observing

# Before the other imports, so that the probe has less to repeat and more time.
_observing.begin_if_worker()

from rota.contrib.django.backend.options import job_options  # noqa: E402
from rota.contrib.django.project import make_app, project_app  # noqa: E402

# RotaBackend is left out, because `import *` must work without Django's task interface.
__all__ = ["job_options", "make_app", "project_app"]


def __getattr__(name: str) -> Any:
    # Not a lazy import: freezegun reads every attribute of a module, and this import needs configured settings.
    if name == "RotaBackend":
        from rota.contrib.django.backend.backend import RotaBackend  # noqa: PLC0415 - needs Django's task interface

        return RotaBackend
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
