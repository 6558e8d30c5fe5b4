-- +goose Up
-- The order in which the categories were created. It is 0 for those of an older acts.
ALTER TABLE categories ADD COLUMN ordinal INTEGER NOT NULL DEFAULT 0;

-- +goose Down
ALTER TABLE categories DROP COLUMN ordinal;
