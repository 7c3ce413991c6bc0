"""Turns the end of a run into the completion that is stored. Start with `transitions`."""
