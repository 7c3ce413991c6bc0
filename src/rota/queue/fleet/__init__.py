"""What workers store about themselves, and the limits that operators set for them."""
