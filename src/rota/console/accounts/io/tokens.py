"""Creates, lists and revokes API tokens."""

import builtins
import secrets
from http import HTTPStatus
from typing import Final

from rota.console.access import Role, User
from rota.console.accounts import credentials, rights
from rota.console.accounts.errors import AccountError
from rota.console.accounts.io.sessions import SECRET_BYTES
from rota.console.accounts.io.statements import statements, token_of
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.records import Identity, Token
from rota.io.postgres.database import Database
lazy from rota.console.accounts.audit import entries_about

TOKENS_MAX: Final = 100
"""The most tokens of one account, so that they fit on one page."""
VALID_DAYS_MAX: Final = 3650


class Tokens:
    """The API tokens in one database. A method that refuses a change raises `AccountError`.

    Args:
        database: The database.
        by: The user who acts, and who may list and revoke their own tokens or, as an admin, those of the accounts
            that they manage. None, as for the command line, may list and revoke all.
        by_command: As for `Accounts`.
    """

    def __init__(self, database: Database, *, by: User | None = None, by_command: bool = False) -> None:
        self._sql = statements(database)
        self._accounts = Accounts(database, by=by, by_command=by_command)
        self._by = by

    async def create(
        self,
        account_name: str,
        name: str,
        *,
        role: str | None = None,
        tenant: str | None = None,
        payloads: bool | None = None,
        valid_s: float | None = None,
    ) -> tuple[Token, str]:
        """Creates a token, and returns it with its secret, which is not stored.

        The rights default to, and are limited by, those of the acting user, or else those of the account.
        """
        account = await Accounts(self._sql.database).get(account_name)
        name = credentials.checked_label(name, field="name")
        creator = self._by or account.user
        wanted = User(
            account.name,
            creator.role if role is None else rights.parse_role(role),
            creator.tenant if tenant is None else credentials.checked_label(tenant, field="tenant"),
            creator.payloads if payloads is None else payloads,
        )
        rights.check_grant(creator, wanted)
        secret = credentials.TOKEN_PREFIX + secrets.token_urlsafe(SECRET_BYTES)
        rows = await self._sql.fetch(
            "add_token.sql",
            secret_hash=credentials.digest(secret),
            account_id=account.id,
            name=name,
            role=wanted.role,
            tenant=wanted.tenant,
            payloads=wanted.payloads,
            valid_s=valid_s,
            tokens_max=TOKENS_MAX,
            account_name=account.name,
        )
        if not rows:
            raise AccountError(
                f"An account can have at most {TOKENS_MAX} tokens. Revoke one first.", status=HTTPStatus.CONFLICT
            )
        token = token_of(rows[0])
        await self._record_for_tenant("create_token", token)
        return token, secret

    async def revoke(self, token_id: int) -> Token:
        """Deletes a token, and returns it."""
        by, rows = self._by, []
        if by is None or by.has_role(Role.ADMIN):
            rows = await self._sql.fetch("revoke_token.sql", token_id, None, by and by.tenant, None)
        if isinstance(by, Identity) and not rows:
            rows = await self._sql.fetch("revoke_token.sql", token_id, by.name, None, by.tenant)
        if not rows:
            raise AccountError(f"There is no token with the ID {token_id}.", status=HTTPStatus.NOT_FOUND, field="id")
        token = token_of(rows[0])
        await self._record_for_tenant("revoke_token", token)
        return token

    async def _record_for_tenant(self, action: str, token: Token) -> None:
        if account := await self._accounts.find(token.account):
            await self._accounts.record_for_tenants(entries_about(account, action, id=token.id))

    async def list(self, account_name: str | None = None) -> builtins.list[Token]:
        """Returns the tokens of an account, or of all accounts, newest first."""
        account = None if account_name is None else await Accounts(self._sql.database).get(account_name)
        rows = await self._sql.fetch("tokens.sql", account and account.id, self._by and self._by.tenant)
        return [token_of(row) for row in rows]
