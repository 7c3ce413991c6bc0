"""Does for a Celery app what its worker would.

`program`, `running` and `lifespan` serve `rota worker`. The other modules also serve the `consumer` of `celery worker`.
"""
