package acts

import (
	"context"
	"errors"
	"time"
)

// What a store refuses.
var (
	errExists   = errors.New("exists already")
	errNotFound = errors.New("unknown")
	errTooLong  = errors.New("is too long for this database")
	// errOutcomeUnknown: it may have been done, or be done yet.
	errOutcomeUnknown = errors.New("outcome not known")
)

// nameTable of what has a name.
type nameTable string

const (
	usersTable      nameTable = "users"
	categoriesTable nameTable = "categories"
)

// act is one photo of a good deed, as the database has it.
type act struct {
	ID        int64
	Username  string
	Timestamp string
	Caption   string
	Category  string
	Upvotes   int64
	At        time.Time
	Photo     photo
	LongText  int64  // bytes of Username and Caption where they are longer than longTextThreshold; else 0
	Withheld  string // why a list leaves its file out; not stored
}

// photo is where the bytes of a photo are, and what they are.
type photo struct {
	Key  string // of the blob; never used again for other bytes
	Type string // content type, by content
	Size int64  // bytes
	Bare bool   // it says nothing beside its picture
}

// store is the database of the service. Every method may be called by any goroutine;
// several processes use one database at once, and what one has written the next reads.
type store interface {
	// ping reads and writes. A database that is merely busy is alive.
	ping(ctx context.Context) error
	// databaseID is this database's, for ever: random, and safe as a folder's.
	databaseID(ctx context.Context) (string, error)

	addUser(ctx context.Context, name, password string) error
	removeUser(ctx context.Context, name string) error
	// visitUsers visits their names by their bytes. It holds a connection and, of some
	// databases, one name at a time: visit must not wait for a client.
	visitUsers(ctx context.Context, visit func(name string) error) error

	// resolveName returns the user or category that a name means, or the name where there is none.
	resolveName(ctx context.Context, in nameTable, name string) (string, error)
	// hasActsByUser says whether an act bears the name of a user.
	hasActsByUser(ctx context.Context, username string) (bool, error)

	// signIn begins a session, or says errBadCredentials, or how long to wait before another try.
	signIn(ctx context.Context, a signInAttempt) (wait time.Duration, err error)
	addSession(ctx context.Context, hash, username string, now, until time.Time) error
	sessionUser(ctx context.Context, hash string, now time.Time) (username string, err error)
	removeSession(ctx context.Context, hash string) error

	addCategory(ctx context.Context, name string) error
	// removeCategory takes its acts along and returns the keys of their photos, limit
	// of them at most. Where an owner is given all must be of that user, else errNotOwner.
	removeCategory(ctx context.Context, name, owner string, limit int) (photos []string, err error)
	// visitCategories visits them by their bytes, as users does, with their number of acts.
	visitCategories(ctx context.Context, visit func(name string, acts int64) error) error
	// categorySize is the number of acts of a category, and a number that is another one after
	// each change of what newest says of it.
	categorySize(ctx context.Context, category string) (n, version int64, err error)
	countActs(ctx context.Context) (int64, error)

	// newestActs returns limit acts of a category from the offset-th newest on. Those with
	// LongText come without Username and Caption, which texts has.
	newestActs(ctx context.Context, category string, offset, limit int64) ([]act, error)
	// visitTexts of the acts with those photos, as far as they are there, in any order.
	visitTexts(ctx context.Context, photos []string, visit func(photo, username, caption string) error) error
	// addAct says which field is refused with errNotFound or errExists. knownUser: the
	// user has been asked for elsewhere.
	addAct(ctx context.Context, a act, knownUser bool) (field string, err error)
	// removeAct of an owner alone where one is given, else errNotOwner.
	removeAct(ctx context.Context, id int64, owner string) (photo string, err error)
	upvote(ctx context.Context, id int64) error

	// feed visits acts over all categories, newest first. As with users visit must not wait
	// for a client; its error ends it.
	feed(ctx context.Context, w feedQuery, visit func(feedAct) error) error
	feedAct(ctx context.Context, id int64, viewer string, visit func(feedAct) error) error
	// actSummary has the first letters of the texts of an act, and the type of its photo.
	actSummary(ctx context.Context, id int64, letters int) (act, error)
	setCaption(ctx context.Context, id int64, owner, caption string) error
	// vote is one for each user and act, or takes it back.
	vote(ctx context.Context, id int64, username string, up bool) (upvotes int64, err error)

	photo(ctx context.Context, id int64) (photo, error)
	// setPhoto gives an act another photo than that of key old, else errNotFound.
	setPhoto(ctx context.Context, id int64, old string, p photo) error
	// referencedPhotos returns those of the keys that an act has.
	referencedPhotos(ctx context.Context, keys []string) (map[string]bool, error)

	Close() error
}

// counter counts requests over all processes.
type counter interface {
	add()
	// read is exact: it includes every request that was answered before it was called.
	read(ctx context.Context) (uint64, error)
	reset(ctx context.Context) error
	Close() error
}
