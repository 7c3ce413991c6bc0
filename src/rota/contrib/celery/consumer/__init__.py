"""Lets Celery's own worker consume from Rota. See docs/adr/0031-celery-worker.md."""
