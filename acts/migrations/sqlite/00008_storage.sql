-- +goose Up
-- The size of a category's photos and captions. Triggers keep it, so that an older acts counts too.
ALTER TABLE categories ADD COLUMN bytes INTEGER NOT NULL DEFAULT 0;
UPDATE categories SET bytes = (
	SELECT coalesce(sum(photo_size + octet_length(caption)), 0) FROM acts WHERE category = categories.name
);
-- +goose StatementBegin
CREATE TRIGGER acts_bytes_insert AFTER INSERT ON acts BEGIN
	UPDATE categories SET bytes = bytes + NEW.photo_size + octet_length(NEW.caption) WHERE name = NEW.category;
END;
-- +goose StatementEnd
-- +goose StatementBegin
CREATE TRIGGER acts_bytes_delete AFTER DELETE ON acts BEGIN
	UPDATE categories SET bytes = bytes - OLD.photo_size - octet_length(OLD.caption) WHERE name = OLD.category;
END;
-- +goose StatementEnd
-- +goose StatementBegin
CREATE TRIGGER acts_bytes_update AFTER UPDATE OF photo_size, caption ON acts BEGIN
	UPDATE categories
	SET bytes = bytes + NEW.photo_size + octet_length(NEW.caption) - OLD.photo_size - octet_length(OLD.caption)
	WHERE name = NEW.category;
END;
-- +goose StatementEnd

-- +goose Down
DROP TRIGGER acts_bytes_update;
DROP TRIGGER acts_bytes_delete;
DROP TRIGGER acts_bytes_insert;
ALTER TABLE categories DROP COLUMN bytes;
