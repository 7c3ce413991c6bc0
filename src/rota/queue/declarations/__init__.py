"""What a program declares for its tasks: their settings, queues and error rules."""
