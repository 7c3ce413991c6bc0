"""Structured logging with secrets redacted. Start with `log`, which has `get_logger` and the setup functions."""
