"""Logs users in and out, counts failed attempts in the database, and records all of it in the audit log."""

from collections.abc import Mapping
from http import HTTPStatus
from typing import Any, Final

from rota.console.access import Role, User
from rota.console.accounts import credentials
from rota.console.accounts.audit import OK, is_refusal_recorded
from rota.console.accounts.errors import AccountError
from rota.console.accounts.io import passwords
from rota.console.accounts.io.audit import AuditLog
from rota.console.accounts.io.sessions import Sessions
from rota.console.accounts.io.statements import statements
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.records import Account
from rota.console.accounts.sso import ProviderUser
from rota.formats.durations import duration
from rota.formats.hints import ROTA
from rota.io.postgres.database import Database
from rota.settings import Settings

UNKNOWN: Final = User("(unknown)", Role.VIEWER, None)
"""The actor of a failed login that matches no account. The typed name is not recorded, as it may be a password."""


class Logins:
    """The ways to log in. Each returns the secret of a new session, or raises `AccountError`.

    Args:
        database: The database.
        settings: The limits of sessions and failed logins.
        address: The client's address, for the audit log.
    """

    def __init__(self, database: Database, settings: Settings, *, address: str | None) -> None:
        self._sql = statements(database)
        self._settings = settings
        self._address = address
        self._accounts = Accounts(database)
        self._sessions = Sessions(database, settings)
        self._audit = AuditLog(database, keep_days=settings.console_audit_days)

    async def with_password(self, name: str, password: str) -> str:
        """Logs in by password. A name without an account fails, and is locked, exactly like one with an account."""
        account, stored = await self._check_password(name, password)
        secret = await self._open(account, "password", password_hash=stored)
        if passwords.is_outdated(stored):
            await self._sql.fetch("rehash_password.sql", account.id, stored, await passwords.hash_password(password))
        return secret

    async def with_link(self, secret: str) -> str:
        """Logs in by a one-time link."""
        account = await self._sessions.redeem(secret)
        if account is None:
            raise AccountError(
                f"This login link has been used or has expired. The command `{ROTA} accounts link` creates another.",
                status=HTTPStatus.UNAUTHORIZED,
            )
        return await self._open(account, "link")

    async def with_provider(self, user: ProviderUser) -> str:
        """Logs in a user whom the OpenID Connect provider has authenticated, if an account is meant for them."""
        rows = await self._sql.fetch("match_sso.sql", user.issuer, user.subject, user.account_name)
        account = await self._accounts.find(rows[0]["name"]) if rows else None
        if account is None:
            details = {"method": "sso", "subject": user.subject, "email": user.email, "verified": user.verified}
            await self._record(UNKNOWN, "login", "failed", details)
            raise AccountError(user.describe_refusal(), status=HTTPStatus.FORBIDDEN)
        return await self._open(account, "sso")

    async def log_out(self, user: User, secret: str) -> None:
        """Ends a session."""
        await self._sessions.close(secret)
        await self._record(user, "logout", OK, {})

    async def change_password(self, name: str, *, current: str, new: str, session: str) -> Account:
        """Changes a user's own password, and ends their other sessions. A wrong `current` is a failed login."""
        account = await self._accounts.get(name)
        credentials.check_new_password(new, name=account.name)
        if account.has_password:
            try:
                await self._check_password(name, current)
            except AccountError as error:
                if error.status != HTTPStatus.UNAUTHORIZED:
                    raise
                raise AccountError("The current password is wrong.", field="current_password") from None
        elif account.sso:
            # A password would keep working after the provider has disabled the user.
            raise AccountError(
                "This account uses single sign-on. Only an admin can give it a password.", status=HTTPStatus.FORBIDDEN
            )
        return await self._accounts.set_password(name, new, keep_session=session)

    async def _check_password(self, name: str, password: str) -> tuple[Account, str]:
        """Returns the account and its password hash if the password is correct."""
        key = credentials.digest(credentials.normal_name(name))
        limits = self._settings.console_login_attempts, self._settings.console_lockout_s
        # An attempt counts as failed until it succeeds. It is reserved only once a thread is free, so that correct
        # logins do not lock their own account while they wait.
        async with passwords.hasher() as hasher:
            reserved = await self._sql.fetch("reserve_attempt.sql", key, *limits, credentials.lookup_name(name))
            if not reserved:
                await self._record_refusal(name, key)
                raise AccountError(
                    f"Too many failed logins for this name. Wait up to {duration(self._settings.console_lockout_s)}, "
                    "or ask an admin to unlock it.",
                    status=HTTPStatus.TOO_MANY_REQUESTS,
                )
            stored = reserved[0]["password_hash"]
            correct = await hasher.verify(stored, password)
            if correct:
                await self._sql.fetch("clear_failures.sql", key)
        account = await self._accounts.find(name)
        if correct and account is not None:
            return account, stored
        outcome = "locked" if reserved[0]["locked"] else "failed"
        await self._record(UNKNOWN if account is None else account.user, "login", outcome, {"method": "password"})
        await self._sessions.prune()
        raise AccountError("The name or the password is wrong.", status=HTTPStatus.UNAUTHORIZED)

    async def _record_refusal(self, name: str, key: bytes) -> None:
        """Records only some of a lockout's refusals, because they cost the sender nothing and could fill the log."""
        for row in await self._sql.fetch("count_refusal.sql", key):
            if is_refusal_recorded(row["refusals"]):
                account = await self._accounts.find(name)
                details = {"method": "password", "refusals": row["refusals"]}
                await self._record(UNKNOWN if account is None else account.user, "login", "refused", details)

    async def _open(self, account: Account, method: str, *, password_hash: str | None = None) -> str:
        secret = await self._sessions.open(account, password_hash=password_hash)
        await self._record(account.user, "login", OK, {"method": method})
        await self._sessions.prune()
        return secret

    async def _record(self, user: User, action: str, outcome: str, details: Mapping[str, Any]) -> None:
        await self._audit.record(user, action, details=details, outcome=outcome, address=self._address)
