"""Integrations with web frameworks: `django`, and an admin endpoint for `asgi` applications."""
