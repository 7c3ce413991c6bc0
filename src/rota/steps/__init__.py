"""Durable steps: a handler continues where it stopped, and waits without holding a slot."""
