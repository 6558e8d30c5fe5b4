package postgres

import (
	"fmt"
	"slices"
	"strings"
)

// driver is a client library. They disagree on how a URL asks for TLS without verifying the certificate.
type driver string

const (
	driverLibpq   driver = "libpq"
	driverAsyncpg driver = "asyncpg" // under SQLAlchemy; asyncpg alone takes the default URL
	driverNode    driver = "node"    // the package pg
)

// drivers are the values of --driver. The first is the default.
var drivers = []driver{driverLibpq, "pgx", "sqlalchemy", driverAsyncpg, driverNode}

// parseDriver returns the default for an empty name.
func parseDriver(name string) (driver, error) {
	if name == "" {
		return driverLibpq, nil
	}
	if slices.Contains(drivers, driver(name)) {
		return driver(name), nil
	}
	return "", fmt.Errorf("--driver %s: expected one of %s", name, driverNames())
}

func driverNames() string {
	var names []string
	for _, d := range drivers {
		names = append(names, string(d))
	}
	return strings.Join(names, ", ")
}

// url adapts a URL that the image prints, postgres://…?sslmode=require.
func (d driver) url(imageURL string) string {
	address := strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(imageURL), "postgres://"), "?sslmode=require")
	switch d {
	case driverAsyncpg: // SQLAlchemy passes the parameters on as arguments, and asyncpg has none called sslmode
		return "postgresql+asyncpg://" + address + "?ssl=require"
	case driverNode: // with require, it verifies the certificate, which is self-signed
		return "postgresql://" + address + "?sslmode=no-verify"
	default: // SQLAlchemy rejects postgres://
		return "postgresql://" + address + "?sslmode=require"
	}
}
