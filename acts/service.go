// Package acts implements SelfieLessActs, a service where people share photos of good deeds they
// see.
//
// It owns the HTTP API for users, categories and acts, the web page, the database and the photo
// storage. It guarantees read-your-writes consistency across all processes that share a database,
// and that a crashed process responds with 500 to every request.
//
// Memory use is bounded. Data larger than 64 KiB waits on disk while a client sends or reads it,
// except for thumbnails and pages within a shared memory limit. Large bodies are in memory only
// from decoding until they are stored, or while the database returns them, and only a few at a
// time. Photos are decoded for thumbnails one at a time. Small photos, pages and thumbnails are
// kept in a cache of limited size.
//
// The only package it imports from the rest of the project is the object storage client. It knows
// nothing about the orchestrator.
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

// Values of Config.Serve.
const (
	ServeAll   = "all"
	ServeUsers = "users" // only the users API
	ServeActs  = "acts"  // everything else; users are looked up in a separate service
)

// Config configures the service. The fields are named after the flags.
type Config struct {
	Listen   string // host:port
	Metrics  string // host:port of Prometheus metrics; empty for none
	Data     string // directory for the SQLite database, photos and spooled bodies
	Database string // PostgreSQL DSN, which is a secret; empty for SQLite in Data
	Photos   string // file:///DIR, s3://BUCKET or PhotosInDatabase; empty for a directory in Data
	Serve    string // all, users or acts; defaults to acts if UsersURL is set, and to all otherwise
	UsersURL string // base URL of the users service, for acts
	Origin   string // public address sent to the users service; empty to derive it from each request
	Strict   bool   // reject uploads that are not images
	Accounts bool   // only the owner may change a user's data
	MaxPhoto int    // largest accepted photo in MiB, after base64 decoding
	Logger   *slog.Logger

	MaxStorage  int  // limit on the total size of all acts, in GiB
	PlainHTTP   bool // with Accounts, accept passwords from the internet without HTTPS
	LocalWrites bool // refuse changes from the internet, because the operator has not decided on Accounts
}

// Validate returns an error that names every invalid flag.
func (c Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if _, _, err := net.SplitHostPort(c.Listen); err != nil {
		bad("--listen %q: expected HOST:PORT or :PORT", c.Listen)
	}
	if _, _, err := net.SplitHostPort(c.Metrics); c.Metrics != "" && err != nil {
		bad("--metrics %q: expected HOST:PORT or :PORT", c.Metrics)
	}

	if info, err := os.Stat(c.Data); err != nil || !info.IsDir() {
		bad("--data %q: expected an existing, writable directory", c.Data)
	}

	switch c.Serve {
	case ServeAll, ServeUsers:
		if c.UsersURL != "" {
			bad("--users-url %q: this process serves users itself; remove the flag, or use --serve acts", c.UsersURL)
		}
	case ServeActs:
		if u, err := url.Parse(c.UsersURL); err != nil || !isHTTPURL(u) || u.RawQuery != "" || u.Fragment != "" {
			bad("--users-url %q: --serve acts requires the URL of the users service, as http://HOST[:PORT]", c.UsersURL)
		}
	default:
		bad("--serve %q: expected all, users or acts", c.Serve)
	}

	if c.Photos == PhotosInDatabase && c.Database == "" {
		bad("--photos %s: SQLite cannot store photos; remove the flag to store them in the data directory, or use PostgreSQL (--database-file)", c.Photos)
	}
	if c.MaxPhoto < 1 || c.MaxPhoto > maxPhotoLimit {
		bad("--max-photo %d: expected a whole number of MiB from 1 to %d", c.MaxPhoto, maxPhotoLimit)
	}
	if c.MaxStorage < 1 || c.MaxStorage > maxStorageLimit {
		bad("--max-storage %d: expected a whole number of GiB from 1 to %d", c.MaxStorage, maxStorageLimit)
	}
	if u, err := url.Parse(c.Origin); c.Origin != "" && (err != nil || !isHTTPURL(u) || u.Scheme+"://"+u.Host != c.Origin) {
		bad("--origin %q: expected http://HOST[:PORT] without a path", c.Origin)
	}

	return errors.Join(errs...)
}

func isHTTPURL(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil
}

// serveMode returns Serve, or its default if it is empty.
func (c Config) serveMode() string {
	if c.Serve == "" && c.UsersURL != "" {
		return ServeActs
	}
	return cmp.Or(c.Serve, ServeAll)
}

// DefaultMaxPhoto is the default limit on the size of a photo, in MiB.
const DefaultMaxPhoto = 10

// maxPhotoLimit is the largest valid --max-photo, in MiB. At this size a body and its decoded photo
// take 150 MB, and only one is decoded at a time.
const maxPhotoLimit = 64

// maxBodyForPhoto returns the body limit for a photo limit, both in bytes. It allows for base64,
// the other fields, and clients that escape / as \/. On average that affects one character in 64,
// and twice as many are allowed for.
func maxBodyForPhoto(photo int64) int64 { return photo*4/3 + photo/24 + 64<<10 }

// maxPhotoForBody is the inverse of maxBodyForPhoto, rounded to whole MiB.
func maxPhotoForBody(body int64) int64 { return (body*24/33 + 1<<19) &^ (1<<20 - 1) }

// Limits of the service.
const (
	healthTimeout   = 500 * time.Millisecond
	requestTimeout  = 30 * time.Second
	shutdownTimeout = 8 * time.Second // wait for in-flight requests at shutdown
	abortTimeout    = time.Second     // then wait for the handlers of aborted requests
	pageLimit       = 100             // most acts in one list
)

// Service serves the API and the web page.
type Service struct {
	store     store
	database  *databaseMonitor // nil with SQLite
	counter   counter
	photos    *photoStore
	users     userDirectory
	hasher    *passwordHasher
	origin    string // public address; empty to derive it from each request
	strict    bool
	accounts  bool   // only the owner may change a user's data
	usersOnly bool   // a separate acts service forwards sign-ins to this one
	spoolDir  string // directory for spooled bodies

	plainHTTP   bool // passwords may cross the internet unencrypted
	localWrites bool // changes may not come from the internet

	maxPhoto   int64 // bytes, decoded
	maxBody    int64 // bytes
	maxStorage int64 // bytes

	bodyIdleTimeout    time.Duration
	maxFirstSweepDelay time.Duration
	conversionInterval time.Duration
	shutdownGrace      time.Duration

	inFlight       *semaphore.Weighted // one unit per request being served
	healthChecks   singleflight.Group
	stall          stallTracker // tracks health checks that time out
	diskStall      stallTracker // the same for liveness checks with PostgreSQL
	dataDirs       []string     // checked for free space
	checkFreeSpace func(dir string, photo int64) error

	decodeBudget       *semaphore.Weighted // bytes of large bodies being decoded and stored
	imageSlot          chan struct{}       // held while a photo is scaled or sanitized
	memoryBudget       *semaphore.Weighted // bytes in memory that clients are reading
	responseDiskBudget *semaphore.Weighted // bytes of thumbnails and pages on disk that clients are reading
	listDiskBudget     *semaphore.Weighted // the same for lists of users and categories
	spoolSlots         *semaphore.Weighted // responses being built from the database

	assets  map[string]staticAsset // files of the web page
	crashed atomic.Bool
	log     *slog.Logger
	mux     *mux
	metrics *metrics
}

// openService opens the database, the request counter and the photo storage.
func openService(ctx context.Context, c Config) (_ *Service, err error) {
	photo := int64(c.MaxPhoto) << 20
	s := &Service{
		maxPhoto:           photo,
		maxBody:            maxBodyForPhoto(photo),
		decodeBudget:       semaphore.NewWeighted(max(maxDecoding, decodingCost*maxBodyForPhoto(photo))),
		log:                c.Logger,
		strict:             c.Strict,
		accounts:           c.Accounts,
		plainHTTP:          c.PlainHTTP,
		localWrites:        c.LocalWrites,
		maxStorage:         int64(c.MaxStorage) << 30,
		usersOnly:          c.serveMode() == ServeUsers,
		origin:             c.Origin,
		checkFreeSpace:     checkFreeSpace,
		metrics:            newMetrics(),
		bodyIdleTimeout:    bodyIdleTimeout,
		maxFirstSweepDelay: maxFirstSweepDelay,
		conversionInterval: conversionInterval,
		hasher:             newPasswordHasher(),
		shutdownGrace:      shutdownTimeout,
		inFlight:           semaphore.NewWeighted(maxInFlight),
		spoolSlots:         semaphore.NewWeighted(maxConcurrentSpools),
		imageSlot:          make(chan struct{}, 1),
		memoryBudget:       semaphore.NewWeighted(maxReservedMemory),
		responseDiskBudget: semaphore.NewWeighted(maxSpooledResponses),
		listDiskBudget:     semaphore.NewWeighted(maxSpooledLists),
	}
	s.hasher.alwaysWait = !c.Accounts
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
		s.database = newDatabaseMonitor(db, c.Logger)
		s.stall.limit, s.diskStall.limit = maxDatabasePause, maxDatabasePause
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

// Close releases all resources. It is safe to call on a partly opened Service.
func (s *Service) Close() error {
	var errs []error
	if r, ok := s.users.(*remoteUsers); ok {
		r.http.CloseIdleConnections()
	}
	if s.counter != nil { // before the store, which it may write to
		errs = append(errs, s.counter.Close())
	}
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	return errors.Join(errs...)
}

// Run serves until ctx is done, and then lets in-flight requests finish.
func Run(ctx context.Context, c Config) error {
	c.Serve = c.serveMode()
	if err := c.Validate(); err != nil {
		return err
	}

	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}

	s, err := openWhenAvailable(ctx, c, l)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	defer func() {
		if err := s.Close(); err != nil { // all requests are finished, so an unreachable database is not a failure
			s.log.Error("failed to close cleanly", "reason", err)
		}
	}()

	var metricsListener net.Listener
	if c.Metrics != "" {
		if metricsListener, err = net.Listen("tcp", c.Metrics); err != nil {
			return errors.Join(fmt.Errorf("--metrics: %w", err), l.Close())
		}
	}

	c.Logger.Info("acts is listening", "addr", l.Addr().String(), "data", c.Data, "what", c.Serve)
	return s.run(ctx, l, metricsListener)
}

// run starts the servers and the background tasks, and returns when all of them have stopped.
func (s *Service) run(ctx context.Context, l, metricsListener net.Listener) error {
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.runSweeper(ctx) })
	g.Go(func() error { return s.runPasswordConversion(ctx) })
	g.Go(func() error { return s.database.run(background) })
	if metricsListener != nil {
		g.Go(func() error { return s.metrics.serve(background, metricsListener) })
	}
	g.Go(func() error {
		defer stop()
		return s.serveUntilDone(ctx, l)
	})
	return g.Wait()
}

// maxInFlight is the capacity of Service.inFlight. It exceeds the number of connections that a host
// can have.
const maxInFlight = 1 << 30

// serveUntilDone serves until ctx is done, and then waits for in-flight requests. Requests that
// outlast the grace period are aborted, which is not an error.
func (s *Service) serveUntilDone(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler: s, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: 0, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 32 << 10,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug), // client errors; recoverPanic logs panics
	}

	done := make(chan error, 1)
	go func() { done <- server.Serve(l) }()

	select {
	case err := <-done:
		return fmt.Errorf("serve: %w", err)
	case <-ctx.Done():
	}

	waitCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.shutdownGrace)
	defer cancel()

	err := server.Shutdown(waitCtx)
	if err != nil {
		s.log.Warn("aborting in-flight requests", "after", s.shutdownGrace.String(), "reason", err)
		server.Close() // also cancels their contexts
	}

	<-done
	waitCtx, cancel = context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()

	if err := s.inFlight.Acquire(waitCtx, maxInFlight); err != nil { // the database and counter will be closed while they still run
		s.log.Warn("aborted requests are still running", "after", abortTimeout.String())
	}

	return nil
}
