package acts

import (
	"context"
	"crypto/rand"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
)

// Admin makes an operator's changes directly in the database. Running processes see them at once,
// because they look up an act, or the version of its category, before they use their caches.
type Admin struct {
	store  store
	photos *photoStore
	hasher *passwordHasher
	mode   string
	log    *slog.Logger
}

// OpenAdmin opens the database and photos of the service that c configures.
func OpenAdmin(ctx context.Context, c Config) (*Admin, error) {
	db, err := openExistingStore(ctx, c)
	if err != nil {
		return nil, err
	}

	photos, err := openConfiguredPhotos(ctx, c, db)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}

	return &Admin{store: db, photos: photos, hasher: newPasswordHasher(), mode: c.serveMode(), log: c.Logger}, nil
}

// openExistingStore does not create a SQLite database, which would hide a wrong setting.
func openExistingStore(ctx context.Context, c Config) (store, error) {
	if c.Database != "" {
		return openPostgres(ctx, c.Database)
	}

	if _, err := os.Stat(filepath.Join(c.Data, "acts.db")); err != nil {
		return nil, fmt.Errorf("--data %q has no database; pass the service's own flags: %w", c.Data, err)
	}
	return openSQLite(ctx, c.Data)
}

// Close closes the database.
func (a *Admin) Close() error { return a.store.Close() }

var (
	errNoActsHere  = errors.New("this service has only the users; run the command in the acts service")
	errNoUsersHere = errors.New("this service has no users; run the command in the users service")
)

// RemoveAct deletes an act and its photo.
func (a *Admin) RemoveAct(ctx context.Context, id int64) error {
	if a.mode == ServeUsers {
		return errNoActsHere
	}

	key, err := a.store.removeAct(ctx, id, "")
	if errors.Is(err, errNotFound) {
		return fmt.Errorf("there is no act with the ID %d", id)
	}
	if err != nil {
		return err
	}

	a.photos.remove(ctx, a.log, key)
	return nil
}

// RemoveCategory deletes a category with its acts, and returns their number.
func (a *Admin) RemoveCategory(ctx context.Context, name string) (acts int, err error) {
	if a.mode == ServeUsers {
		return 0, errNoActsHere
	}

	name, err = a.store.resolveName(ctx, categoriesTable, name)
	if err != nil {
		return 0, err
	}

	photos, err := a.store.removeCategory(ctx, name, "", math.MaxInt32)
	if err != nil {
		return 0, describeNotFound(err, "category", name)
	}

	a.photos.remove(ctx, a.log, photos...)
	return len(photos), nil
}

// RemoveUser deletes a user and the user's sessions. It reports whether acts of the user remain in
// this service, or may remain in a separate one.
func (a *Admin) RemoveUser(ctx context.Context, name string) (actsRemain bool, err error) {
	if a.mode == ServeActs {
		return false, errNoUsersHere
	}

	name, err = a.store.resolveName(ctx, usersTable, name)
	if err != nil {
		return false, err
	}
	hasActs, err := a.store.hasActsByUser(ctx, name)
	if err != nil {
		return false, err
	}

	err = a.store.removeUser(ctx, name)
	return hasActs || a.mode == ServeUsers, describeNotFound(err, "user", name)
}

// RemoveUserAndActs deletes a user's acts and returns their number. It also deletes the user, unless
// the user has been deleted before or is in a separate users service.
func (a *Admin) RemoveUserAndActs(ctx context.Context, name string) (removedUser bool, acts int, err error) {
	if a.mode == ServeUsers {
		return false, 0, errNoActsHere
	}

	name, err = a.store.resolveName(ctx, usersTable, name)
	if err != nil {
		return false, 0, err
	}

	photos, removedUser, err := a.deleteUserAndActs(ctx, name)
	if err != nil {
		return false, 0, err
	}
	if !removedUser && len(photos) == 0 {
		return false, 0, fmt.Errorf("this service has no user %q, and no acts with that name; names are case-sensitive", name)
	}

	a.photos.remove(ctx, a.log, photos...)
	return removedUser, len(photos), nil
}

func (a *Admin) deleteUserAndActs(ctx context.Context, name string) (photos []string, removedUser bool, err error) {
	if a.mode != ServeActs {
		photos, err = a.store.removeUserAndActs(ctx, name)
		if !errors.Is(err, errNotFound) {
			return photos, true, err
		}
	}

	photos, err = a.store.removeActsByUser(ctx, name)
	return photos, false, err
}

// ResetPassword gives a user a random password, and returns it as the user types it on the page. It
// ends the user's sessions, and unlocks the name after failed sign-ins.
func (a *Admin) ResetPassword(ctx context.Context, name string) (string, error) {
	if a.mode == ServeActs {
		return "", errNoUsersHere
	}

	name, err := a.store.resolveName(ctx, usersTable, name)
	if err != nil {
		return "", err
	}

	password := rand.Text()
	sent := sha1.Sum([]byte(password)) // what a client sends
	stored, err := a.hasher.encode(ctx, a.store, hex.EncodeToString(sent[:]))
	if err != nil {
		return "", err
	}

	if err := a.store.resetPassword(ctx, name, stored); err != nil {
		return "", describeNotFound(err, "user", name)
	}
	return password, nil
}

func describeNotFound(err error, kind, name string) error {
	if errors.Is(err, errNotFound) {
		return fmt.Errorf("there is no %s %q; names are case-sensitive", kind, name)
	}
	return err
}
