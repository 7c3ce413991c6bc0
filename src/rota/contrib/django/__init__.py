"""Rota for Django: tables through `manage.py migrate`, jobs in the admin, and workers through `manage.py rota_worker`.

```python
# settings.py
INSTALLED_APPS = [..., "rota.contrib.django"]
ROTA_APP = "shop.jobs:app"

# shop/jobs.py
from rota.contrib.django import make_app

app = make_app()


@app.job
def thumbnail(ctx, payload): ...


# In a view, inside transaction.atomic(). The job commits with the transaction; on_commit is not needed.
app.sync.enqueue(thumbnail, {"path": "a.mp4"}, conn=connection)
```

The Django settings are `ROTA_APP`, the location of the project's app; `ROTA_DATABASE`, the alias of the database that
holds the jobs (default `"default"`); `ROTA_SCHEMA` (default `"rota"`); and `ROTA_USE_TEST_DATABASE` (default True). All
other settings come from `rota.toml` and the environment. See docs/guide/django.md.
"""

from rota.contrib.django.program import make_app

__all__ = ["make_app"]
