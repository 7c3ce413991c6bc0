"""The background tasks. Each module declares its own on a blueprint, and imports no app."""
