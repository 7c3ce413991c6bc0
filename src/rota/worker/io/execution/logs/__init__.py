"""What a run records about itself: its log in the database, a line on the terminal, and its span."""
