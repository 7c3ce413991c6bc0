-- Deletes a subscription.
-- Parameters: $1 address text.
-- Rows: none.
-- Locks: the row.
-- Index: celery_subscriptions_pkey.
DELETE FROM :"schema".celery_subscriptions WHERE address = $1::text
