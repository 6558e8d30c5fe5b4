-- +goose Up
-- How passwords are stored. This is a table of its own, because an older acts inserts into users
-- without naming the columns, and must keep working during a rolling update.
CREATE TABLE password_storage (
	one INTEGER PRIMARY KEY CHECK (one = 1),
	hashed INTEGER NOT NULL, -- 1 once new passwords are hashed, which an older acts cannot read
	remnants INTEGER NOT NULL -- 1 while the file's free space may contain unhashed passwords
) STRICT;
INSERT INTO password_storage VALUES (1, 0, 1);

-- +goose Down
DROP TABLE password_storage;
