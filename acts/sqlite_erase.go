package acts

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const (
	// vacuumTimeout limits how long the database is rebuilt. That blocks all writers, and must end
	// before the health checks consider the database stuck.
	vacuumTimeout = stuckAfter * 6 / 10
	// eraseBusyTimeout is how long the rebuild waits for other processes, in milliseconds.
	eraseBusyTimeout = 2000
)

var errVacuumTooSlow = fmt.Errorf("acts.db could not be rebuilt within %s, so its free space may still contain "+
	"unhashed passwords; stop acts and run: sqlite3 acts.db VACUUM", vacuumTimeout)

// eraseRemnants rebuilds the file and empties the write-ahead log. SQLite leaves replaced and
// deleted values in both.
func (s *sqliteStore) eraseRemnants(ctx context.Context) error {
	var remnants bool
	if err := s.db.QueryRowContext(ctx, "SELECT remnants FROM password_storage").Scan(&remnants); err != nil {
		return err
	}
	if !remnants {
		return nil
	}

	if err := checkSpaceForVacuum(s.dir); err != nil {
		return fmt.Errorf("rebuild acts.db: %w", err)
	}

	db, err := openSQLitePool(sqliteDSN(s.dir, eraseBusyTimeout))
	if err != nil {
		return err
	}
	defer db.Close()

	// A rebuild that was too slow is not repeated, because each attempt would block the writers again.
	vacuumErr := vacuum(ctx, db, s.dir)
	if vacuumErr != nil && !errors.Is(vacuumErr, errVacuumTooSlow) {
		return fmt.Errorf("rebuild acts.db: %w", vacuumErr)
	}

	if err := truncateLog(ctx, db); err != nil {
		return fmt.Errorf("empty acts.db-wal: %w", err)
	}

	return errors.Join(vacuumErr, s.exec(ctx, nil, "UPDATE password_storage SET remnants = FALSE"))
}

// checkSpaceForVacuum requires space for two copies of the database, a temporary one and one in the
// log, and for a photo. With less, the rebuild would fail the health checks of all containers.
func checkSpaceForVacuum(dir string) error {
	info, err := os.Stat(filepath.Join(dir, "acts.db"))
	if err != nil {
		return err
	}
	return checkFreeSpace(dir, 2*info.Size()+maxPhotoLimit<<20)
}

// vacuum rebuilds the database. Its temporary copy goes into dir, because a container's /tmp is small.
func vacuum(ctx context.Context, db *sql.DB, dir string) error {
	quoted := "'" + strings.ReplaceAll(dir, "'", "''") + "'" // a pragma takes no parameters
	if _, err := db.ExecContext(ctx, "PRAGMA temp_store_directory = "+quoted); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeoutCause(ctx, vacuumTimeout, errVacuumTooSlow)
	defer cancel()

	_, err := db.ExecContext(ctx, "VACUUM")
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func truncateLog(ctx context.Context, db *sql.DB) error {
	var busy bool
	var frames, copied int
	if err := db.QueryRowContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, &frames, &copied); err != nil {
		return err
	}
	if busy {
		return errors.New("another process is using it")
	}
	return nil
}
