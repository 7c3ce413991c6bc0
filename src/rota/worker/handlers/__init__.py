"""Turns a task's function into a `Handler`, and its payload into the function's arguments."""
