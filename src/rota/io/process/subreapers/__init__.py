"""Runs commands so that none of their processes can outlive them. Start with `command`."""
