-- +goose Up
-- The size of a category's photos and captions. A trigger keeps it, so that an older acts counts too.
-- Every writer has locked the category already, so the trigger waits for no further lock.
ALTER TABLE categories ADD COLUMN bytes BIGINT NOT NULL DEFAULT 0;
UPDATE categories SET bytes = (
	SELECT coalesce(sum(photo_size + octet_length(caption)), 0) FROM acts WHERE category = categories.name
);
-- +goose StatementBegin
CREATE FUNCTION acts_bytes() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	UPDATE categories
	SET bytes = bytes + coalesce(NEW.photo_size + octet_length(NEW.caption), 0)
		- coalesce(OLD.photo_size + octet_length(OLD.caption), 0)
	WHERE name = coalesce(NEW.category, OLD.category);
	RETURN NULL;
END $$;
-- +goose StatementEnd
CREATE TRIGGER acts_bytes AFTER INSERT OR DELETE OR UPDATE OF photo_size, caption ON acts
	FOR EACH ROW EXECUTE FUNCTION acts_bytes();

-- +goose Down
DROP TRIGGER acts_bytes ON acts;
DROP FUNCTION acts_bytes;
ALTER TABLE categories DROP COLUMN bytes;
