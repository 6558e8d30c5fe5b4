package postgres

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// driver is a client library. They disagree on how a URL asks for TLS without verifying the certificate.
type driver string

const (
	driverLibpq   = "libpq"
	driverAsyncpg = "asyncpg" // under SQLAlchemy; asyncpg alone takes the default URL
	driverNode    = "node"    // the package pg, which Prisma 7 uses too; postgres.js takes the default URL
	driverJDBC    = "jdbc"
)

// drivers are the values of --driver. The first is the default.
var drivers = []string{driverLibpq, "pgx", "sqlalchemy", driverAsyncpg, driverNode, driverJDBC}

func (d *driver) String() string { return string(*d) }
func (d *driver) Type() string   { return "DRIVER" }

// Set takes an empty name for the default.
func (d *driver) Set(name string) error {
	if *d = driver(cmp.Or(name, driverLibpq)); !slices.Contains(drivers, string(*d)) {
		return fmt.Errorf("--driver %s: expected one of %s", name, strings.Join(drivers, ", "))
	}
	return nil
}

func addDriverFlag(cmd *cobra.Command) *driver {
	d := driver(driverLibpq)
	cmd.Flags().Var(&d, "driver", "Write the URL for this client library: "+strings.Join(drivers, ", "))
	return &d
}

// url adapts a URL that the image prints, postgres://…?sslmode=require.
func (d driver) url(imageURL string) string {
	address := strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(imageURL), "postgres://"), "?sslmode=require")
	switch d {
	case driverAsyncpg: // SQLAlchemy passes the parameters on as arguments, and asyncpg has none called sslmode
		return "postgresql+asyncpg://" + address + "?ssl=require"
	case driverNode: // with require, it verifies the certificate, which is self-signed
		return "postgresql://" + address + "?sslmode=no-verify"
	case driverJDBC:
		return jdbcURL(address)
	default: // SQLAlchemy rejects postgres://
		return "postgresql://" + address + "?sslmode=require"
	}
}

// jdbcURL moves the credentials of USER:PASSWORD@HOST/NAME into parameters, because JDBC takes none before the host.
func jdbcURL(address string) string {
	at := strings.LastIndex(address, "@")
	user, password, _ := strings.Cut(address[:max(at, 0)], ":")
	if decoded, err := url.PathUnescape(password); err == nil { // the image does not escape the password of app
		password = decoded
	}
	return fmt.Sprintf("jdbc:postgresql://%s?sslmode=require&user=%s&password=%s",
		address[at+1:], user, url.QueryEscape(password))
}
