"""Adds, lists, changes and removes accounts."""

import builtins
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Callable, Sequence
from http import HTTPStatus

import asyncpg

from rota.console.access import Role, User
from rota.console.accounts import credentials, rights
from rota.console.accounts.errors import AccountError
from rota.console.accounts.io.statements import account_of, statements
from rota.console.accounts.records import Account
from rota.io.postgres.database import Connection, Database
lazy from rota.console.accounts.audit import TenantEntry, entries_about, entries_of_change
lazy from rota.console.accounts.io.audit import AuditLog
lazy from rota.console.accounts.io.passwords import hash_password

UNCHANGED = sentinel("UNCHANGED")
"""Leaves a property as it is, where None is a value."""


class Accounts:
    """The accounts in one database. A method that refuses a change raises `AccountError`.

    Args:
        database: The database.
        by: The admin who acts. A tenant's admin finds only that tenant's accounts, no admin grants more than their
            own rights, and the last admin stays. None, as for the command line, has none of these limits.
        by_command: The command line acts. Its changes go into the log of the account's tenant, like those of an admin
            of the deployment.
    """

    def __init__(self, database: Database, *, by: User | None = None, by_command: bool = False) -> None:
        self._sql = statements(database)
        self._by = by
        self._tenant = None if by is None else by.tenant
        self._is_deployment = by_command or (by is not None and by.tenant is None)

    async def add(
        self,
        name: str,
        *,
        password: str | None = None,
        role: str = Role.VIEWER,
        tenant: str | None = None,
        payloads: bool = False,
        sso: bool = False,
        sso_subject: str | None = None,
    ) -> Account:
        """Adds an account. With neither a password nor single sign-on, it can log in only by a one-time link."""
        user = User(credentials.checked_name(name), rights.parse_role(role), _label(tenant, "tenant"), payloads)
        subject = _label(sso_subject, "sso_subject")
        if self._by is not None:
            rights.check_grant(self._by, user)
        if self._tenant is not None:
            credentials.check_suffix(user.name, self._tenant)
        password_hash = None
        if password is not None:
            credentials.check_new_password(password, name=user.name)
            password_hash = await hash_password(password)
        async with self._transaction() as conn:
            added = await self._sql.fetch(
                "add_account.sql",
                name=user.name,
                role=user.role,
                tenant=user.tenant,
                payloads=payloads,
                password_hash=password_hash,
                sso=sso or subject is not None,
                subject=subject,
                conn=conn,
            )
            if not added:
                raise _taken(user.name)
            await self._sql.fetch("clear_failures.sql", credentials.digest(user.name), conn=conn)
            (account,) = map(account_of, await self._sql.fetch("account.sql", user.name, conn=conn))
            await self.record_for_tenants(entries_of_change(None, account), conn=conn)
        return account

    async def check_free(self, name: str) -> None:
        """Checks that a name is valid and not taken."""
        if account := await self.find(credentials.checked_name(name)):
            raise _taken(account.name)

    async def find(self, name: str) -> Account | None:
        """Returns the account with this name, or None."""
        rows = await self._sql.fetch("account.sql", credentials.lookup_name(name))
        return next((account for account in map(account_of, rows) if self._manages(account)), None)

    async def get(self, name: str) -> Account:
        """Returns the account with this name."""
        account = await self.find(name)
        if account is None:
            raise _not_found(name)
        return account

    async def exist(self) -> bool:
        """Returns whether there is any account."""
        return bool(await self.list(limit=1))

    async def change(
        self,
        name: str,
        *,
        role: str | None = None,
        tenant: str | UNCHANGED | None = UNCHANGED,
        payloads: bool | None = None,
        sso: bool | None = None,
        sso_subject: str | None = None,
        check: Callable[[Account], None] = lambda _: None,
    ) -> Account:
        """Changes the given properties of an account. The tenant None is the whole deployment.

        Turning single sign-on off forgets the subject. That, and changing the subject, ends the account's sessions.
        `check` gets the locked account, and may raise an error to refuse the change.
        """
        subject = _label(sso_subject, "sso_subject")
        async with self._transaction() as conn:
            before, admins = await self._lock(name, conn)
            check(before)
            if sso is None:
                sso = before.sso or subject is not None
            after = dataclasses.replace(
                before,
                role=before.role if role is None else rights.parse_role(role),
                tenant=before.tenant if tenant is UNCHANGED else _label(tenant, "tenant"),
                payloads=before.payloads if payloads is None else payloads,
                sso=sso,
                sso_subject=(subject or before.sso_subject) if sso else None,
            )
            login_changes = (after.sso, after.sso_subject) != (before.sso, before.sso_subject)
            if self._by is not None:
                rights.check_grant(self._by, after.user)
                rights.check_admin_remains(self._by, before, after, admins)
            await self._sql.fetch(
                "update_account.sql",
                after.id,
                after.role,
                after.tenant,
                after.payloads,
                after.sso,
                after.sso_subject,
                conn=conn,
            )
            if before.sso and login_changes:
                await self._sql.fetch("end_sessions.sql", after.id, None, conn=conn)
            await self.record_for_tenants(entries_of_change(before, after), conn=conn)
        return after

    async def set_password(
        self,
        name: str,
        password: str,
        *,
        keep_session: str | None = None,
        check: Callable[[Account], None] = lambda _: None,
    ) -> Account:
        """Sets an account's password, unlocks it, and ends its sessions except the one whose secret is given.

        `check` is as for `change`.
        """
        credentials.check_new_password(password, name=credentials.normal_name(name))
        password_hash = await hash_password(password)
        async with self._transaction() as conn:
            account, _ = await self._lock(name, conn)
            check(account)
            if self._by is not None:
                rights.check_takeover(self._by, account)
            kept = None if keep_session is None else credentials.digest(keep_session)
            await self._sql.fetch("set_password.sql", account.id, password_hash, conn=conn)
            await self._sql.fetch("end_sessions.sql", account.id, kept, conn=conn)
            await self._sql.fetch("clear_failures.sql", credentials.digest(account.name), conn=conn)
            await self.record_for_tenants(entries_about(account, "set_password"), conn=conn)
        return dataclasses.replace(account, has_password=True, locked_until=None)

    async def remove(self, name: str) -> Account:
        """Removes an account with its sessions and tokens, and returns it."""
        async with self._transaction() as conn:
            account, admins = await self._lock(name, conn)
            if self._by is not None:
                rights.check_admin_remains(self._by, account, None, admins)
            await self._sql.fetch("remove_account.sql", account.id, conn=conn)
            await self.record_for_tenants(entries_of_change(account, None), conn=conn)
        return account

    async def unlock(self, name: str) -> Account:
        """Forgets an account's failed logins, which ends its lockout."""
        account = await self.get(name)
        async with self._transaction() as conn:
            await self._sql.fetch("clear_failures.sql", credentials.digest(account.name), conn=conn)
            await self.record_for_tenants(entries_about(account, "unlock_account"), conn=conn)
        return dataclasses.replace(account, locked_until=None)

    async def record_for_tenants(self, entries: Sequence[TenantEntry], *, conn: Connection | None = None) -> None:
        """Records a change by the deployment in the tenants' logs. They already have the actions of their own users."""
        if self._is_deployment:
            await AuditLog(self._sql.database).record_for_tenants(entries, conn=conn)

    def _manages(self, account: Account) -> bool:
        return self._tenant in (None, account.tenant)

    async def _lock(self, name: str, conn: Connection) -> tuple[Account, builtins.list[Account]]:
        """Locks and returns an account, and the admins of the acting user's tenant or of the deployment."""
        wanted = credentials.lookup_name(name)
        names = [row["name"] for row in await self._sql.fetch("lock_accounts.sql", wanted, self._tenant, conn=conn)]
        locked = [account_of(row) for row in await self._sql.fetch("named_accounts.sql", names, conn=conn)]
        for account in locked:
            if account.name == wanted and self._manages(account):
                return account, [other for other in locked if other is not account]
        raise _not_found(name)

    @contextlib.asynccontextmanager
    async def _transaction(self) -> AsyncIterator[Connection]:
        async with self._sql.database.transaction() as conn:
            try:
                yield conn
            except asyncpg.UniqueViolationError:
                raise AccountError(
                    "Another account has this subject.", status=HTTPStatus.CONFLICT, field="sso_subject"
                ) from None

    async def list(self, *, search: str = "", after: str = "", limit: int | None = None) -> builtins.list[Account]:
        """Returns the accounts whose names contain `search` and come after `after`, in the order of their names."""
        search, after = credentials.normal_name(search), credentials.normal_name(after)
        if not (search + after).isprintable():
            return []
        return [account_of(row) for row in await self._sql.fetch("accounts.sql", self._tenant, after, search, limit)]


def _label(text: str | None, field: str) -> str | None:
    return None if text is None else credentials.checked_label(text, field=field)


def _taken(name: str) -> AccountError:
    return AccountError(f"The name {name} is taken.", status=HTTPStatus.CONFLICT, field="name")


def _not_found(name: str) -> AccountError:
    shown = credentials.normal_name(name)[: credentials.NAME_LENGTH_MAX]
    return AccountError(f"There is no account named {shown!r}.", status=HTTPStatus.NOT_FOUND, field="name")
