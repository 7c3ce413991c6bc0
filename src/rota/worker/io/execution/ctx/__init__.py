"""The `ctx` argument of a handler, and what implements its methods. Start reading at `context`."""
