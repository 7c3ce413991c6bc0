"""Publishes, routes and receives kombu's messages for the `transport`. Start reading at `channel`."""
