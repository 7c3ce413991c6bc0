"""Runs Celery's own integration tests against a Celery worker and a Rota worker, and compares the outcomes."""
