"""Runs a Celery application on Rota, without changing its tasks.

```python
broker_url = "rota://shop@db/shop"
result_backend = broker_url  # optional
```

`celery worker` then consumes from Rota, and so does `rota worker shop.celery:app`. See docs/reference/celery.md.
"""

from rota.contrib.celery import versions as _versions

# Before the imports that would fail with another version.
_versions.check()

from rota.contrib.celery.backend import Backend  # noqa: E402
from rota.contrib.celery.transport import Transport  # noqa: E402

__all__ = ["Backend", "Transport"]
