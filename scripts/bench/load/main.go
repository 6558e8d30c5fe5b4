// Command load simulates users of a SelfieLessActs service. Most read a few popular categories,
// some vote, a few post photos, and they arrive in bursts. Use it for demos, for watching the
// cluster autoscale, and for soak tests. A run is limited in requests and time, and deletes the
// data that it created unless -keep is set.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

// Config configures one run.
type Config struct {
	Addrs         []string      // base URLs, used in round-robin order
	Rate          float64       // visits per second between bursts
	Burst         float64       // multiplier of Rate during a burst
	BurstInterval time.Duration // mean time from the end of a burst to the next
	BurstLength   time.Duration // mean length of a burst
	For           time.Duration
	Requests      int64 // maximum number of requests
	Concurrency   int   // maximum number of concurrent visits
	Users         int
	Categories    int
	Skew          float64 // Zipf exponent of category popularity, above 1
	PhotoSize     int     // approximate size of a posted photo in bytes
	Seed          uint64
	Keep          bool
}

// Upper limits, so that a typo does no harm.
const (
	maxFor         = 24 * time.Hour
	maxRequests    = 10_000_000
	maxRate        = 20_000 // visits per second
	maxConcurrency = 2_000
)

// Default returns a configuration that suits a demo on a laptop.
func Default() Config {
	return Config{
		Addrs: []string{"http://127.0.0.1"}, Rate: 5, Burst: 8, BurstInterval: 20 * time.Second, BurstLength: 4 * time.Second,
		For: time.Minute, Requests: 100_000, Concurrency: 64, Users: 20, Categories: 12, Skew: 1.3, PhotoSize: 40 << 10, Seed: 1,
	}
}

// Validate returns an error that lists every invalid flag.
func (c Config) Validate() error {
	var errs []error
	check := func(ok bool, flag string, value any, want string) {
		if !ok {
			errs = append(errs, fmt.Errorf("-%s %v: %s", flag, value, want))
		}
	}
	for _, a := range c.Addrs {
		u, err := url.Parse(a)
		check(err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && strings.Trim(u.Path, "/") == "", "addr", a,
			"expected http://HOST or http://HOST:PORT")
	}
	check(c.Rate > 0 && c.Rate <= maxRate, "rate", c.Rate, fmt.Sprintf("expected more than 0 and at most %d visits per second", maxRate))
	check(c.Burst >= 1 && c.Burst <= 100, "burst", c.Burst, "expected 1 (no bursts) to 100")
	check(c.BurstInterval >= time.Second && c.BurstInterval <= time.Hour, "every", c.BurstInterval, "expected 1s to 1h")
	check(c.BurstLength >= 100*time.Millisecond && c.BurstLength <= time.Hour, "lasting", c.BurstLength, "expected 100ms to 1h")
	check(c.For > 0 && c.For <= maxFor, "for", c.For, fmt.Sprintf("expected at most %s", maxFor))
	check(c.Requests >= 1 && c.Requests <= maxRequests, "requests", c.Requests, fmt.Sprintf("expected 1 to %d", maxRequests))
	check(c.Concurrency >= 1 && c.Concurrency <= maxConcurrency, "people", c.Concurrency, fmt.Sprintf("expected 1 to %d", maxConcurrency))
	check(c.Users >= 1 && c.Users <= 1000, "users", c.Users, "expected 1 to 1000")
	check(c.Categories >= 1 && c.Categories <= 1000, "categories", c.Categories, "expected 1 to 1000")
	check(int64(c.Users+c.Categories) < c.Requests, "requests", c.Requests,
		fmt.Sprintf("expected more than the %d needed to create the users and categories", c.Users+c.Categories))
	check(c.Skew > 1 && c.Skew <= 5, "skew", c.Skew, "expected more than 1 (even) and at most 5 (nearly all in one category)")
	check(c.PhotoSize >= 1<<10 && c.PhotoSize <= 8<<20, "photo", c.PhotoSize, "expected 1024 to 8388608 bytes")
	return errors.Join(errs...)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	c, err := parseArgs(args, out)
	if err != nil {
		return err
	}
	stats, err := Run(ctx, c, out)
	if stats != nil {
		stats.print(out)
	}
	if err == nil && stats.failed() > 0 {
		err = fmt.Errorf("%d of %d requests failed", stats.failed(), stats.count())
	}
	return err
}

func parseArgs(args []string, out io.Writer) (Config, error) {
	c := Default()
	f := flag.NewFlagSet("load", flag.ContinueOnError)
	f.SetOutput(out)
	addrs := f.String("addr", strings.Join(c.Addrs, ","), "comma-separated base URLs")
	f.Float64Var(&c.Rate, "rate", c.Rate, "visits per second between bursts; a visit is 3 to 5 requests")
	f.Float64Var(&c.Burst, "burst", c.Burst, "rate multiplier during a burst, 1 for no bursts")
	f.DurationVar(&c.BurstInterval, "every", c.BurstInterval, "mean time between bursts")
	f.DurationVar(&c.BurstLength, "lasting", c.BurstLength, "mean length of a burst")
	f.DurationVar(&c.For, "for", c.For, "stop after this time, which includes creating the users and categories")
	f.Int64Var(&c.Requests, "requests", c.Requests, "stop after this many requests, including those that create users and categories")
	f.IntVar(&c.Concurrency, "people", c.Concurrency, "maximum number of concurrent visits")
	f.IntVar(&c.Users, "users", c.Users, "number of users to post as")
	f.IntVar(&c.Categories, "categories", c.Categories, "number of categories")
	f.Float64Var(&c.Skew, "skew", c.Skew, "Zipf exponent of category popularity")
	f.IntVar(&c.PhotoSize, "photo", c.PhotoSize, "approximate size of a posted photo in bytes")
	f.Uint64Var(&c.Seed, "seed", c.Seed, "random seed; the same seed gives the same visits in the same order")
	f.BoolVar(&c.Keep, "keep", c.Keep, "keep the users, categories and acts after the run")
	if err := f.Parse(args); err != nil {
		return c, err
	}
	if f.NArg() > 0 {
		return c, fmt.Errorf("unexpected argument %q; see -help", f.Arg(0))
	}
	c.Addrs = strings.Split(strings.TrimSuffix(*addrs, "/"), ",")
	return c, c.Validate()
}
