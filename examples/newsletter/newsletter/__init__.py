"""A newsletter service: accounts import subscribers, and send campaigns to them."""
