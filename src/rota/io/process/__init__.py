"""Starting, supervising, measuring and ending processes."""
