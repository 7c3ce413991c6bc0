-- Reads the outcomes of a chord's header.
-- Parameters: $1 chord text.
-- Rows: task_id and value, in the header's order.
-- Locks: none.
-- Index: celery_chord_parts_pkey.
SELECT p.task_id, p.value FROM :"schema".celery_chord_parts AS p
WHERE p.chord_id = $1::text ORDER BY p.group_index, p.returned_at
