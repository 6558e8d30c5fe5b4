// Command acts runs the SelfieLessActs photo service.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/spf13/cobra"
	_ "golang.org/x/crypto/x509roots/fallback" // the image has no certificates of its own

	"orch/acts"
)

// version is set at build time (-ldflags -X).
var version = "dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Getenv, os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "acts:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, env func(string) string, stdout, stderr io.Writer) error {
	envOr := func(key, value string) string {
		if v := env(key); v != "" {
			return v
		}
		return value
	}

	cfg := acts.Config{Logger: slog.New(slog.NewJSONHandler(stderr, nil))}
	var databaseFile, maxPhoto, maxStorage string
	root := &cobra.Command{
		Use: "acts", Short: "SelfieLessActs: people share photos of good deeds they see", Version: version,
		Long: `SelfieLessActs: people share photos of good deeds they see.

Secrets are never passed as arguments. The PostgreSQL DSN comes from $ACTS_DATABASE or
--database-file. S3 credentials come from the AWS environment variables, the AWS
configuration files or the instance role.`,
		Args: cobra.NoArgs, SilenceUsage: true, SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := memlimit.Set(memlimit.WithRatio(memoryShare), memlimit.WithProvider(memlimit.FromCgroup)); err != nil {
				cfg.Logger.Info("cannot determine the memory limit", "reason", err)
			}
			if err := loadSecret(&cfg.Database, env("ACTS_DATABASE"), databaseFile); err != nil {
				return err
			}

			n, err := strconv.Atoi(maxPhoto)
			if err != nil {
				return fmt.Errorf("--max-photo %q: expected a whole number of MiB, such as %d", maxPhoto, acts.DefaultMaxPhoto)
			}

			cfg.MaxPhoto = n
			if cfg.MaxStorage, err = strconv.Atoi(maxStorage); err != nil {
				return fmt.Errorf("--max-storage %q: expected a whole number of GiB, such as %d",
					maxStorage, acts.DefaultMaxStorage)
			}

			cfg.LocalWrites = env("ACTS_ACCOUNTS") == "" && !cmd.Flags().Changed("accounts")
			return acts.Run(cmd.Context(), cfg)
		},
	}

	root.CompletionOptions.DisableDefaultCmd = true
	root.AddCommand(newAdminCommand(func() (acts.Config, error) {
		err := loadSecret(&cfg.Database, env("ACTS_DATABASE"), databaseFile)
		return cfg, err
	}))

	f, shared := root.Flags(), root.PersistentFlags() // 'acts admin' has the shared ones too
	f.StringVar(&cfg.Listen, "listen", envOr("ACTS_LISTEN", ":8000"), "address to listen on ($ACTS_LISTEN)")
	f.StringVar(&cfg.Metrics, "metrics", envOr("ACTS_METRICS", ""),
		"address to serve Prometheus metrics on; disabled by default ($ACTS_METRICS)")
	shared.StringVar(&cfg.Data, "data", envOr("ACTS_DATA", "/data"),
		"data directory, shared by all processes on a host ($ACTS_DATA)")
	shared.StringVar(&databaseFile, "database-file", envOr("ACTS_DATABASE_FILE", ""),
		"read the PostgreSQL DSN from this file; the default is SQLite in the data directory ($ACTS_DATABASE_FILE)")
	shared.StringVar(&cfg.Photos, "photos", envOr("ACTS_PHOTOS", ""),
		"where to store photos: file:///DIR, s3://BUCKET?region=REGION or, with PostgreSQL, "+acts.PhotosInDatabase+
			"; the default is in the data directory ($ACTS_PHOTOS)")
	shared.StringVar(&cfg.Serve, "serve", envOr("ACTS_SERVE", ""),
		"APIs to serve: all, users or acts; the default is all, or acts with --users-url ($ACTS_SERVE)")
	shared.StringVar(&cfg.UsersURL, "users-url", envOr("ACTS_USERS_URL", ""),
		"look up users in the users service at this base URL instead of serving them here ($ACTS_USERS_URL)")
	f.StringVar(&cfg.Origin, "origin", envOr("ACTS_ORIGIN", ""),
		"public address of this service, sent to the users service; derived from each request by default ($ACTS_ORIGIN)")

	f.StringVar(&maxPhoto, "max-photo", envOr("ACTS_MAX_PHOTO", strconv.Itoa(acts.DefaultMaxPhoto)),
		"maximum photo size in `MiB`; the proxy's max_body must be 1.4 times as large ($ACTS_MAX_PHOTO)")
	f.StringVar(&maxStorage, "max-storage", envOr("ACTS_MAX_STORAGE", strconv.Itoa(acts.DefaultMaxStorage)),
		"maximum total size of all photos and captions in `GiB` ($ACTS_MAX_STORAGE)")
	if err := addSwitches(root, &cfg, env); err != nil {
		return err
	}

	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return root.ExecuteContext(ctx)
}

// addSwitches defines the boolean flags, with their defaults from the environment.
func addSwitches(root *cobra.Command, cfg *acts.Config, env func(string) string) error {
	for _, s := range []struct {
		value                 *bool
		flag, variable, usage string
	}{
		{&cfg.Strict, "strict-images", "ACTS_STRICT_IMAGES", "reject uploads that are not JPEG, PNG, GIF or WebP"},
		{&cfg.Accounts, "accounts", "ACTS_ACCOUNTS", "require sign-in to post, vote and delete; with false, anyone " +
			"may change anything, and if it is unset, anyone on a private network"},
		{&cfg.PlainHTTP, "plain-http", "ACTS_PLAIN_HTTP", "accept passwords from the internet without HTTPS"},
	} {
		on, err := envBool(env, s.variable)
		if err != nil {
			return err
		}
		root.Flags().BoolVar(s.value, s.flag, on, s.usage+" ($"+s.variable+"=true)")
	}
	return nil
}

// envBool parses a boolean environment variable. An unset variable is false.
func envBool(env func(string) string, key string) (bool, error) {
	text := env(key)
	if text == "" {
		return false, nil
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return false, fmt.Errorf("%s=%q: expected true or false", key, text)
	}
	return value, nil
}

// memoryShare is the fraction of the container's memory limit that the Go heap may use. The rest is
// for the database, buffers and mapped request bodies.
const memoryShare = 0.6

// loadSecret sets into from an environment value or a file. Secrets are never passed as arguments.
func loadSecret(into *string, value, file string) error {
	switch {
	case value != "" && file != "":
		return errors.New("--database-file and $ACTS_DATABASE are both set; use only one")
	case file != "":
		b, err := os.ReadFile(file)
		if err != nil {
			return fmt.Errorf("--database-file: %w", err)
		}
		if value = strings.TrimSpace(string(b)); value == "" {
			return fmt.Errorf("--database-file %q: the file is empty; write the DSN to it", file)
		}
	}
	*into = value
	return nil
}
