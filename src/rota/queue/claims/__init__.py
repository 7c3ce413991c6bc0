"""What a worker sends with a claim, so that the database need not scan from the start."""
