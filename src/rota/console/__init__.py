"""The web console and the admin API.

`Console` is an ASGI application. Each module in `io/sections/` declares the operations and pages of one subject. An
operation is served both as a route of the API and as the target of a form, so the two always offer the same actions.
"""

from rota.console.access import Role, User
lazy from rota.console.io.main import Console

__all__ = ["Console", "Role", "User"]
