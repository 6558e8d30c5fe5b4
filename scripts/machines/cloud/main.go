// Command cloud is what the machines of a lab have of AWS: metadata with the credentials of
// their role, a real server of S3, stand-ins for EC2 and for Route 53, which is their server of
// names too, and a place on the web for the package.
//
// It listens where the environment says that these are, which the machines have too, and at port
// 53 for names.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"
)

// Folders of this machine. Each one in buckets is a bucket.
const (
	filesDir      = "/srv/files"
	bucketsDir    = "/srv/buckets"
	metadataDir   = "/srv/meta" // what S3 knows of an object and a file system does not
	dnsConfigFile = "/srv/dns.tf"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "cloud:", err)
		os.Exit(1)
	}
}

// run serves until ctx ends; args are a domain, the addresses that it means, with commas between,
// and the names of the buckets.
func run(ctx context.Context, args []string) error {
	if len(args) < 2 {
		return errors.New("usage: cloud DOMAIN ADDRESS,… BUCKET…")
	}
	source, err := os.ReadFile(dnsConfigFile)
	if err != nil {
		return err
	}
	names, err := newFakeRoute53(source, args[0], strings.Split(args[1], ","))
	if err != nil {
		return err
	}
	servers := map[string]http.Handler{
		"PACKAGES":                          http.FileServer(http.Dir(filesDir)),
		"AWS_ENDPOINT_URL_EC2":              &fakeEC2{},
		"AWS_EC2_METADATA_SERVICE_ENDPOINT": metadataService{},
	}
	for _, bucket := range args[2:] {
		if err := os.MkdirAll(filepath.Join(bucketsDir, bucket), 0o700); err != nil {
			return err
		}
	}
	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error { return runS3(ctx) })
	all.Go(func() error { return names.run(ctx) })
	for name, handler := range servers {
		at, err := listenAddr(name)
		if err != nil {
			return err
		}
		server := &http.Server{Addr: at, Handler: handler}
		all.Go(server.ListenAndServe)
		context.AfterFunc(ctx, func() { server.Close() })
	}
	if err := all.Wait(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// listenAddr is host and port of the URL that a variable has.
func listenAddr(variable string) (string, error) {
	u, err := url.Parse(os.Getenv(variable))
	if err != nil || u.Port() == "" {
		return "", fmt.Errorf("%s: want http://HOST:PORT, have %q", variable, os.Getenv(variable))
	}
	return u.Host, nil
}

// runS3 is the server that the tests have too (scripts/local), beside this program.
func runS3(ctx context.Context) error {
	at, err := listenAddr("AWS_ENDPOINT_URL_S3")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(metadataDir, 0o700); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "versitygw", "--quiet", "--port", at, "--region", region, "posix", "--sidecar", metadataDir, bucketsDir)
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY="+accessKey, "ROOT_SECRET_KEY="+secretKey)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return fmt.Errorf("S3 has ended: %w", cmd.Run())
}
