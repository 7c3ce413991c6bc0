"""A Celery program on servers that are a network away, with a slow disk."""
