// Command cloud simulates AWS for the machines of a lab. It provides instance metadata with role
// credentials, a real S3 server, a fake EC2, a fake Route 53 that is also the machines' DNS server,
// and a web server for the package.
//
// It takes its listen addresses from the same environment variables that the machines use, and
// serves DNS on port 53.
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

// Paths in the container. Each subdirectory of bucketsDir is a bucket.
const (
	filesDir      = "/srv/files"
	bucketsDir    = "/srv/buckets"
	metadataDir   = "/srv/meta" // S3 object metadata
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

// run serves until ctx is done. args are a domain, its comma-separated addresses, and the bucket
// names.
func run(ctx context.Context, args []string) error {
	if len(args) < 2 {
		return errors.New("usage: cloud DOMAIN ADDRESS,… BUCKET…")
	}
	source, err := os.ReadFile(dnsConfigFile)
	if err != nil {
		return err
	}
	route53, err := newFakeRoute53(source, args[0], strings.Split(args[1], ","))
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
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return runS3(ctx) })
	g.Go(func() error { return route53.run(ctx) })
	for name, handler := range servers {
		at, err := listenAddr(name)
		if err != nil {
			return err
		}
		server := &http.Server{Addr: at, Handler: handler}
		g.Go(server.ListenAndServe)
		context.AfterFunc(ctx, func() { server.Close() })
	}
	if err := g.Wait(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// listenAddr returns the host and port of the URL in an environment variable.
func listenAddr(variable string) (string, error) {
	u, err := url.Parse(os.Getenv(variable))
	if err != nil || u.Port() == "" {
		return "", fmt.Errorf("%s: expected http://HOST:PORT, got %q", variable, os.Getenv(variable))
	}
	return u.Host, nil
}

// runS3 runs the same S3 server that the tests use. It is installed next to this binary.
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
	return fmt.Errorf("S3 server exited: %w", cmd.Run())
}
