package acts

import (
	"context"
	"errors"
	"time"
)

// Errors returned by a store.
var (
	errExists   = errors.New("already exists")
	errNotFound = errors.New("not found")
	errTooLong  = errors.New("too long for this database")
	// errOutcomeUnknown means that the change may have been committed, or may still be.
	errOutcomeUnknown = errors.New("outcome unknown")
)

// nameTable is a table whose rows are identified by name.
type nameTable string

const (
	usersTable      nameTable = "users"
	categoriesTable nameTable = "categories"
)

// act is one photo of a good deed, as stored in the database.
type act struct {
	ID        int64
	Username  string
	Timestamp string
	Caption   string
	Category  string
	Upvotes   int64
	At        time.Time
	Photo     photo
	LongText  int64  // combined size of Username and Caption if it exceeds longTextThreshold, otherwise 0
	Withheld  string // why a list omits the file; not stored
}

// photo describes a stored photo.
type photo struct {
	Key       string // blob key; never reused for other content
	Type      string // detected content type
	Size      int64  // bytes
	Sanitized bool   // known to have no private metadata
}

// voteChange is what a user does with their vote for an act.
type voteChange int

const (
	addVote voteChange = iota
	withdrawVote
)

// store is the service's database. It is safe for concurrent use. Several processes can use one
// database at once, and each sees the others' writes immediately.
type store interface {
	// ping checks that the database can be read and written. A busy database counts as healthy.
	ping(ctx context.Context) error
	// databaseID returns the database's permanent random ID, which is safe to use as a directory
	// name.
	databaseID(ctx context.Context) (string, error)

	// addUser takes the password in its stored form.
	addUser(ctx context.Context, name, password string) error
	// addDistinctUser is like addUser, but returns a similarNameError if a similar name exists.
	addDistinctUser(ctx context.Context, name, password string) error
	removeUser(ctx context.Context, name string) error
	// removeUserAndActs deletes a user with the user's acts, and returns their photo keys.
	removeUserAndActs(ctx context.Context, name string) (photos []string, err error)
	// removeActsByUser deletes only the acts. The user need not exist.
	removeActsByUser(ctx context.Context, name string) (photos []string, err error)
	// visitUsers calls visit for each username in byte order. It holds a connection, and with some
	// databases only one name at a time, so visit must not wait for a client.
	visitUsers(ctx context.Context, visit func(name string) error) error

	// resolveName returns the stored form of a user or category name, or name itself if there is
	// none.
	resolveName(ctx context.Context, in nameTable, name string) (string, error)
	// hasActsByUser reports whether any act has this username.
	hasActsByUser(ctx context.Context, username string) (bool, error)
	// rejectAuthorName returns errExists or a similarNameError if an act has this username or a similar one.
	rejectAuthorName(ctx context.Context, username string) error

	storedPassword(ctx context.Context, username string) (string, error)
	// changePassword is like signIn, but stores a new password and ends all sessions except a.session.
	changePassword(ctx context.Context, a signInAttempt, stored string) (wait time.Duration, err error)
	// resetPassword stores a new password, ends all of the user's sessions, and forgets failed sign-ins.
	resetPassword(ctx context.Context, username, stored string) error

	// hashesPasswords reports whether the database is new, or startHashing has been called.
	hashesPasswords(ctx context.Context) (bool, error)
	startHashing(ctx context.Context) error
	// nextUnhashedUser returns the first user after the given name whose password is not hashed.
	nextUnhashedUser(ctx context.Context, after string) (user, error)
	// convertPassword replaces a stored password with its hash, or returns errPasswordChanged.
	convertPassword(ctx context.Context, u user, hash string) error
	// eraseRemnants removes the unhashed passwords from the database's free space, if it may have any.
	eraseRemnants(ctx context.Context) error

	// countAttempt counts an attempt. If that exceeds a limit, it returns how long to wait.
	countAttempt(ctx context.Context, limits []attemptLimit, now time.Time) (wait time.Duration, err error)
	// blockedFor returns how long to wait before the next attempt, without counting one.
	blockedFor(ctx context.Context, limits []attemptLimit, now time.Time) (wait time.Duration, err error)

	// signIn starts a session. Otherwise it returns errBadCredentials, errPasswordChanged, or how
	// long to wait before the next attempt.
	signIn(ctx context.Context, a signInAttempt) (wait time.Duration, err error)
	addSession(ctx context.Context, hash, username string, now, until time.Time) error
	sessionUser(ctx context.Context, hash string, now time.Time) (username string, err error)
	removeSession(ctx context.Context, hash string) error

	addCategory(ctx context.Context, name string) error
	// addDistinctCategory is to addCategory what addDistinctUser is to addUser.
	addDistinctCategory(ctx context.Context, name string) error
	// removeCategory deletes a category with its acts, and returns up to limit of their photo keys.
	// If owner is set and another user has an act in the category, it returns errNotOwner.
	removeCategory(ctx context.Context, name, owner string, limit int) (photos []string, err error)
	// visitCategories is like visitUsers, but in the given order, and passes each category's number of acts.
	visitCategories(ctx context.Context, order categoryOrder, visit func(name string, acts int64) error) error
	// categorySize returns the number of acts in a category, and a version that changes whenever
	// the result of newestActs would.
	categorySize(ctx context.Context, category string) (n, version int64, err error)
	countActs(ctx context.Context) (int64, error)
	// storedBytes returns the total size of the acts: their photos, their captions, and actOverhead for each.
	storedBytes(ctx context.Context) (int64, error)

	// newestActs returns up to limit acts of a category, newest first, starting at offset. Acts
	// with LongText set have no Username and Caption; use visitTexts to read those.
	newestActs(ctx context.Context, category string, offset, limit int64) ([]act, error)
	// visitTexts calls visit, in any order, for each existing act with one of the given photos.
	visitTexts(ctx context.Context, photos []string, visit func(photo, username, caption string) error) error
	// addAct inserts an act. With errNotFound or errExists, it also returns the offending field.
	// knownUser means that a separate users service has confirmed the user.
	addAct(ctx context.Context, a act, knownUser bool) (field string, err error)
	// removeAct deletes an act. If owner is set and does not own it, it returns errNotOwner.
	removeAct(ctx context.Context, id int64, owner string) (photo string, err error)
	upvote(ctx context.Context, id int64) error

	// feed calls visit for acts of all categories, newest first, and stops at its first error. As
	// with visitUsers, visit must not wait for a client.
	feed(ctx context.Context, q feedQuery, visit func(feedAct) error) error
	feedAct(ctx context.Context, id int64, viewer string, visit func(feedAct) error) error
	// actSummary returns the first maxChars characters of an act's username and caption, and the
	// type of its photo.
	actSummary(ctx context.Context, id int64, maxChars int) (act, error)
	setCaption(ctx context.Context, id int64, owner, caption string) error
	// vote adds or withdraws a user's single vote for an act.
	vote(ctx context.Context, id int64, username string, change voteChange) (upvotes int64, err error)

	photo(ctx context.Context, id int64) (photo, error)
	// setPhoto replaces the photo of an act. It returns errNotFound unless the act's current photo
	// has the key old.
	setPhoto(ctx context.Context, id int64, old string, p photo) error
	// referencedPhotos reports which of the keys belong to an act.
	referencedPhotos(ctx context.Context, keys []string) (map[string]bool, error)

	Close() error
}

// counter counts requests across all processes.
type counter interface {
	add()
	// read returns an exact count, which includes every request that completed before the call.
	read(ctx context.Context) (uint64, error)
	reset(ctx context.Context) error
	Close() error
}
