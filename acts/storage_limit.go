package acts

import (
	"context"
	"net/http"
)

// DefaultMaxStorage is the default limit on the total size of all acts, in GiB.
const DefaultMaxStorage = 10

const (
	// maxStorageLimit is the largest valid --max-storage, in GiB.
	maxStorageLimit = 1 << 20
	// actOverhead is what each act counts beside its photo and caption, in bytes, for its row and its
	// file's last block.
	actOverhead = 4 << 10
)

// storedBytes relies on triggers, which also count the writes of an older acts during a rolling update.
func (s *sqlStore) storedBytes(ctx context.Context) (n int64, err error) {
	const query = "SELECT CAST(coalesce(sum(bytes + acts * ?1), 0) AS BIGINT) FROM categories"
	err = s.db.QueryRowContext(ctx, s.rebind(query), actOverhead).Scan(&n)
	return n, err
}

// checkStorage refuses a write of size bytes that would exceed the limit. Concurrent writes can exceed the limit by
// their own sizes. The status is not 507, because clients retry a server error, and a proxy takes it for a failure.
func (s *Service) checkStorage(ctx context.Context, size int) error {
	stored, err := s.store.storedBytes(ctx)
	if err != nil || stored+int64(size) <= s.maxStorage {
		return err
	}

	s.log.Warn("refused a write, because the storage is full; raise ACTS_MAX_STORAGE, or remove acts",
		"stored_bytes", stored, "limit_bytes", s.maxStorage)
	return newRequestError(http.StatusForbidden, "this site has reached its storage limit of %d GiB; "+
		"delete some acts, or ask its operator to raise ACTS_MAX_STORAGE", s.maxStorage>>30)
}
