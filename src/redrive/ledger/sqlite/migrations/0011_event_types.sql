-- Which events' work a token opens, as filters.

ALTER TABLE operator_token ADD COLUMN event_types TEXT;    -- JSON; null: all
