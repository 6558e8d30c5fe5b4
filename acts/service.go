// Package acts is SelfieLessActs: people share photos of good deeds they see.
//
// It owns the HTTP API of users, categories and acts, its page, and the database and
// the photos behind them. It promises read-your-writes across all processes that share
// a database, that a crashed process answers 500 to everything, and bounded memory:
// what is larger than 64 KiB waits on disk while a client sends or reads it, but for some
// thumbnails and pages with a limit over all of them; it costs memory from its decoding
// until it is stored, or while the database hands it out, a few at a time, and photos are
// decoded for thumbnails one at a time; small photos, pages and thumbnails are kept in a
// cache with a limit. It imports nothing of ours but the way to S3, and knows nothing of who runs it.
package acts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"
)

// What a process serves.
const (
	ServeAll   = "all"
	ServeUsers = "users" // the users API alone
	ServeActs  = "acts"  // everything else; the users are asked for elsewhere
)

// Config of the service. Fields bear the names of the flags.
type Config struct {
	Listen   string // host:port
	Metrics  string // host:port of Prometheus metrics; empty for none
	Data     string // folder: the SQLite database, photos, bodies on their way
	Database string // DSN of PostgreSQL; empty for SQLite in Data. It is a secret
	Photos   string // file:///FOLDER, s3://BUCKET or PhotosInDatabase; empty for a folder in Data
	Serve    string // all, users or acts; empty: acts where UsersURL is given, else all
	UsersURL string // base URL of the users service, for acts
	Origin   string // this service's public address, told to the users service; empty: the one that a request came to
	Strict   bool   // refuse photos that are no image
	Accounts bool   // what belongs to a user is changed by that user alone
	MaxPhoto int    // of a photo that is taken, in MiB decoded
	Logger   *slog.Logger
}

// Validate names each flag that is wrong.
func (c Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if _, _, err := net.SplitHostPort(c.Listen); err != nil {
		bad("--listen %q: write it as HOST:PORT or :PORT", c.Listen)
	}
	if _, _, err := net.SplitHostPort(c.Metrics); c.Metrics != "" && err != nil {
		bad("--metrics %q: write it as HOST:PORT or :PORT", c.Metrics)
	}
	if info, err := os.Stat(c.Data); err != nil || !info.IsDir() {
		bad("--data %q: name a folder that exists and can be written to", c.Data)
	}
	switch c.Serve {
	case ServeAll, ServeUsers:
		if c.UsersURL != "" {
			bad("--users-url %q: the users are served here; leave it out, or give --serve acts", c.UsersURL)
		}
	case ServeActs:
		if u, err := url.Parse(c.UsersURL); err != nil || !isHTTPURL(u) || u.RawQuery != "" || u.Fragment != "" {
			bad("--users-url %q: --serve acts needs the users service: give http://HOST[:PORT]", c.UsersURL)
		}
	default:
		bad("--serve %q: choose all, users or acts", c.Serve)
	}
	if c.Photos == PhotosInDatabase && c.Database == "" {
		bad("--photos %s: SQLite has none in it; leave it out, and they are in a folder beside it, or name a PostgreSQL (--database-file)", c.Photos)
	}
	if c.MaxPhoto < 1 || c.MaxPhoto > maxPhotoLimit {
		bad("--max-photo %d: give a whole number of MiB from 1 to %d", c.MaxPhoto, maxPhotoLimit)
	}
	if u, err := url.Parse(c.Origin); c.Origin != "" && (err != nil || !isHTTPURL(u) || u.Scheme+"://"+u.Host != c.Origin) {
		bad("--origin %q: give the public address as http://HOST[:PORT] and nothing after it", c.Origin)
	}
	return errors.Join(errs...)
}

func isHTTPURL(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil
}

// serveMode is what the process serves, said or meant.
func (c Config) serveMode() string {
	if c.Serve == "" && c.UsersURL != "" {
		return ServeActs
	}
	return cmp.Or(c.Serve, ServeAll)
}

// DefaultMaxPhoto is the largest photo that is taken where nothing else is said, in MiB.
const DefaultMaxPhoto = 10

// maxPhotoLimit is the largest limit that may be given, in MiB: one body of it and its photo,
// 150 MB, are decoded at a time.
const maxPhotoLimit = 64

// maxBodyForPhoto is the largest body for photos of so many bytes: base64, in which some write each
// / as \/ (one of 64 characters; twice that is borne), and the other fields.
func maxBodyForPhoto(photo int64) int64 { return photo*4/3 + photo/24 + 64<<10 }

// maxPhotoForBody a body's limit is the largest photo, in whole MiB.
func maxPhotoForBody(body int64) int64 { return (body*24/33 + 1<<19) &^ (1<<20 - 1) }

// Limits of the service.
const (
	healthTimeout   = 500 * time.Millisecond
	requestTimeout  = 30 * time.Second
	shutdownTimeout = 8 * time.Second // for requests in flight when the process is told to end
	abortTimeout    = time.Second     // for the handlers of those that were cut off then
	pageLimit       = 100             // acts listed at once
)

// Service answers the API.
type Service struct {
	store     store
	counter   counter
	photos    *photoStore
	users     userDirectory
	origin    string // of this service; empty: the one that a request came to
	strict    bool
	accounts  bool   // what belongs to a user is changed by that user alone
	usersOnly bool   // are served; acts are by another service, which passes sign-ins on
	spoolDir  string // folder of bodies on their way

	maxPhoto int64 // bytes, decoded
	maxBody  int64 // bytes

	bodyIdleTimeout    time.Duration
	maxFirstSweepDelay time.Duration
	shutdownGrace      time.Duration

	inFlight       *semaphore.Weighted // requests being answered, a place each
	healthChecks   singleflight.Group
	stall          stallTracker // of what is checked
	dataDirs       []string     // that must have room
	checkFreeSpace func(dir string, photo int64) error

	decodeBudget       *semaphore.Weighted // bytes of large bodies being decoded and stored
	imageSlot          chan struct{}       // thumbnails being made
	memoryBudget       *semaphore.Weighted // bytes in memory that clients are reading
	responseDiskBudget *semaphore.Weighted // bytes on disk that clients are reading, of thumbnails and pages
	listDiskBudget     *semaphore.Weighted // and of lists
	spoolSlots         *semaphore.Weighted // answers being made from the database

	assets  map[string]staticAsset // the page
	crashed atomic.Bool
	log     *slog.Logger
	mux     *mux
	metrics *metrics
}

// openService opens what a process works on.
func openService(ctx context.Context, c Config) (_ *Service, err error) {
	photo := int64(c.MaxPhoto) << 20
	s := &Service{
		maxPhoto: photo, maxBody: maxBodyForPhoto(photo), decodeBudget: semaphore.NewWeighted(max(maxDecoding, decodingCost*maxBodyForPhoto(photo))),
		log: c.Logger, strict: c.Strict, accounts: c.Accounts, usersOnly: c.serveMode() == ServeUsers, origin: c.Origin, checkFreeSpace: checkFreeSpace, metrics: newMetrics(),
		bodyIdleTimeout: bodyIdleTimeout, maxFirstSweepDelay: maxFirstSweepDelay, shutdownGrace: shutdownTimeout,
		inFlight: semaphore.NewWeighted(maxInFlight), spoolSlots: semaphore.NewWeighted(maxConcurrentSpools), imageSlot: make(chan struct{}, 1), memoryBudget: semaphore.NewWeighted(maxReservedMemory), responseDiskBudget: semaphore.NewWeighted(maxSpooledResponses), listDiskBudget: semaphore.NewWeighted(maxSpooledLists),
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	s.spoolDir = filepath.Join(c.Data, "uploads")
	if err := os.MkdirAll(s.spoolDir, 0o700); err != nil {
		return nil, fmt.Errorf("--data %q: %w", c.Data, err)
	}
	if c.Database != "" {
		db, err := openPostgres(ctx, c.Database)
		if err != nil {
			return nil, err
		}
		s.store = db
		counter, err := openPostgresCounter(ctx, db)
		if err != nil {
			return nil, err
		}
		s.counter = counter
		s.stall.limit = maxDatabasePause
	} else {
		if err := checkDataFileSystem(c.Data, c.Logger); err != nil {
			return nil, err
		}
		db, err := openSQLite(ctx, c.Data)
		if err != nil {
			return nil, err
		}
		s.store = db
		s.stall.limit = stuckAfter
		counter, err := openFileCounter(filepath.Join(c.Data, "count"))
		if err != nil {
			return nil, err
		}
		s.counter = counter
	}
	if s.photos, err = openConfiguredPhotos(ctx, c, s.store); err != nil {
		return nil, err
	}
	s.users = localUsers{s.store}
	if c.UsersURL != "" {
		s.users = newRemoteUsers(c.UsersURL)
	}
	s.dataDirs = []string{c.Data}
	if s.photos.dir != "" {
		s.dataDirs = append(s.dataDirs, s.photos.dir)
	}
	s.mux = s.newMux(c.serveMode())
	return s, nil
}

// Close lets go of everything; what was never opened is skipped.
func (s *Service) Close() error {
	var errs []error
	if r, ok := s.users.(*remoteUsers); ok {
		r.http.CloseIdleConnections()
	}
	if s.counter != nil { // before the store, into which it may write
		errs = append(errs, s.counter.Close())
	}
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	return errors.Join(errs...)
}

// Run serves until ctx ends, then lets requests in flight finish.
func Run(ctx context.Context, c Config) error {
	c.Serve = c.serveMode()
	if err := c.Validate(); err != nil {
		return err
	}
	s, err := openService(ctx, c)
	if err != nil {
		return err
	}
	defer func() {
		if err := s.Close(); err != nil { // all has been answered: a database that is gone is no failure of ours
			s.log.Error("not closed as it should be", "reason", err)
		}
	}()
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	var metricsListener net.Listener
	if c.Metrics != "" {
		if metricsListener, err = net.Listen("tcp", c.Metrics); err != nil {
			return errors.Join(fmt.Errorf("--metrics: %w", err), l.Close())
		}
	}
	c.Logger.Info("acts serves", "addr", l.Addr().String(), "data", c.Data, "what", c.Serve)
	return s.run(ctx, l, metricsListener)
}

// run has the loops of the service; it returns when all of them have.
func (s *Service) run(ctx context.Context, l, metricsListener net.Listener) error {
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.runSweeper(ctx) })
	if metricsListener != nil {
		g.Go(func() error { return s.metrics.serve(background, metricsListener) })
	}
	g.Go(func() error {
		defer stop()
		return s.serveUntilDone(ctx, l)
	})
	return g.Wait()
}

// maxInFlight is the places in Service.inside: more than a machine has connections.
const maxInFlight = 1 << 30

// serveUntilDone ends with ctx, after the requests in flight. One that takes longer than is
// borne is cut off: that is no fault of this process.
func (s *Service) serveUntilDone(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler: s, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: 0, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 32 << 10,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug), // of clients; a panic of ours has been logged before
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	select {
	case err := <-ended:
		return fmt.Errorf("serve: %w", err)
	case <-ctx.Done():
	}
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.shutdownGrace)
	defer cancel()
	err := server.Shutdown(end)
	if err != nil {
		s.log.Warn("requests in flight are cut off", "after", s.shutdownGrace.String(), "reason", err)
		server.Close() // which ends their contexts too
	}
	<-ended
	end, cancel = context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	if err := s.inFlight.Acquire(end, maxInFlight); err != nil { // the database and the count are closed under them
		s.log.Warn("requests that were cut off have not ended", "after", abortTimeout.String())
	}
	return nil
}
