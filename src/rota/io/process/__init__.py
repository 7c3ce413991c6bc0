"""Starting, supervising, measuring and killing processes.

`supervisor` restarts the long-running children of a program. `subreaper_pool` runs commands so that none of their
processes can outlive them, and `command` is the simple way to use it. Both build on `tree` and `prctl`.
"""
