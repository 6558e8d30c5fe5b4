// Command journal is the application of TestTotalLoss. It reports each thing that a restore must bring back.
package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
)

// dataSize makes the restore of a volume last long enough to be interrupted.
const dataSize = 32 << 20

func main() {
	if err := map[string]func() error{"serve": serve, "migrate": migrate, "report": func() error { return report(os.Stdout) }}[os.Args[1]](); err != nil {
		log.Fatal(err)
	}
}

// serve does not start without its database.
func serve() error {
	if err := migrate(); err != nil {
		return err
	}
	return http.ListenAndServe(":8000", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		if r.Method == http.MethodPost {
			err = write(r.FormValue("entry"))
		}
		if err := errors.Join(err, report(w)); err != nil {
			fmt.Fprintln(w, "error:", err)
		}
	}))
}

func withDatabase(f func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return f(ctx, conn)
}

func execute(statement string, args ...any) error {
	return withDatabase(func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, statement, args...)
		return err
	})
}

func migrate() error { return execute("CREATE TABLE IF NOT EXISTS entries (id serial, entry text)") }

func write(entry string) error {
	data := make([]byte, dataSize)
	rand.Read(data)
	return errors.Join(os.WriteFile("/store/data", data, 0o600), os.WriteFile("/store/entry", []byte(entry), 0o600),
		os.WriteFile("/uploads/entry", []byte(entry), 0o600), execute("INSERT INTO entries (entry) VALUES ($1)", entry))
}

func report(w io.Writer) error {
	fmt.Fprintln(w, "API_KEY:", os.Getenv("API_KEY"))
	for _, path := range []string{"/edition", "/run/secrets/token", "/config/site.conf", "/store/entry", "/uploads/entry", "/store/data"} {
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if len(content) == dataSize {
			content = fmt.Appendf(nil, "%x", sha256.Sum256(content))
		}
		fmt.Fprintf(w, "%s: %s\n", path, content)
	}
	return withDatabase(func(ctx context.Context, conn *pgx.Conn) error {
		var entries string
		err := conn.QueryRow(ctx, "SELECT current_database() || ' has ' || coalesce(string_agg(entry, ', ' ORDER BY id), 'nothing') FROM entries").Scan(&entries)
		fmt.Fprintln(w, "database:", entries)
		return err
	})
}
