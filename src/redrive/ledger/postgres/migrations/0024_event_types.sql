-- Which events' work a token opens, as filters.

ALTER TABLE {schema}.operator_token ADD COLUMN event_types text;    -- JSON; null: all
