"""One program for each system. `python -m MODULE fill COUNT` creates its queue with the items 0 to `COUNT - 1`."""
