"""The `rota` command. Start with `main`, which lists the commands.

Modules here parse arguments, print results and set exit statuses. The rules live in the packages that they call.
"""
