-- +goose Up
-- How passwords are stored. An older acts ignores this table, and keeps working during a rolling update.
CREATE TABLE password_storage (
	one INTEGER PRIMARY KEY CHECK (one = 1),
	hashed BOOLEAN NOT NULL, -- true once new passwords are hashed, which an older acts cannot read
	remnants BOOLEAN NOT NULL -- as in SQLite; PostgreSQL reuses its free space by itself
);
INSERT INTO password_storage VALUES (1, FALSE, TRUE);

-- +goose Down
DROP TABLE password_storage;
