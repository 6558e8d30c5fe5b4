package machines_test

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// statementTimeout makes a client turn to the next machine when its own has lost power.
const statementTimeout = 15 * time.Second

const createNumbered = "CREATE TABLE numbered (number bigint PRIMARY KEY, at timestamptz DEFAULT clock_timestamp())"

// connectToDatabase logs in with a URL that orchctl has printed, but through a machine's public port.
func (a *archiveScenario) connectToDatabase(ctx context.Context, address *url.URL, attempt int) (*pgx.Conn, error) {
	client := databaseClient{url: address}
	return client.connect(ctx, a.Machines[attempt%len(a.Machines)].IP)
}

// keepUsing calls f at each interval until the test ends. After an error it uses the next machine.
func (a *archiveScenario) keepUsing(address *url.URL, f func(context.Context, *pgx.Conn) error) {
	a.clients.Go(func() {
		var conn *pgx.Conn
		attempt := 0
		repeat(a.clientsCtx, rowInterval, func(ctx context.Context) {
			var err error
			if conn == nil {
				attempt++
				if conn, err = a.connectToDatabase(ctx, address, attempt); err != nil {
					return
				}
			}
			ctx, cancel := context.WithTimeout(ctx, statementTimeout)
			defer cancel()
			if f(ctx, conn) != nil {
				conn.Close(ctx)
				conn = nil
			}
		})
		if conn != nil {
			conn.Close(a.clientsCtx)
		}
	})
}

// scanRow runs a query, and repeats it while there is no primary.
func (a *archiveScenario) scanRow(address *url.URL, query string, into ...any) {
	a.t.Helper()
	attempt := 0
	a.waitFor(func() error {
		attempt++
		conn, err := a.connectToDatabase(a.ctx, address, attempt)
		if err != nil {
			return err
		}
		defer conn.Close(a.ctx)
		return conn.QueryRow(a.ctx, query).Scan(into...)
	})
}

// rowWriter writes numbered rows to one database. It never repeats a number.
type rowWriter struct {
	url  *url.URL
	acks ackLog
	// writing is held during each write, so any other holder sees a database without changes.
	writing sync.Mutex
	last    int64
}

func (w *rowWriter) write(ctx context.Context, conn *pgx.Conn) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	w.last++
	_, err := conn.Exec(ctx, "INSERT INTO numbered VALUES ($1)", w.last)
	if err == nil {
		w.acks.add(w.last, conn.Config().Host)
	}
	return err
}

func (w *rowWriter) acknowledged() (numbers []int64) {
	for _, a := range w.acks.since(time.Time{}) {
		numbers = append(numbers, a.number)
	}
	return numbers
}

// waitForRows waits until both databases have acknowledged several more rows.
func (a *archiveScenario) waitForRows() {
	a.t.Helper()
	start := time.Now()
	a.waitFor(func() error {
		if shop, blog := len(a.shop.acks.since(start)), len(a.blog.acks.since(start)); min(shop, blog) < 5 {
			return fmt.Errorf("shop has acknowledged %d rows and blog %d, want 5 each", shop, blog)
		}
		return nil
	})
}

// moment is a time, and the rows that shop had then.
type moment struct {
	name    string
	time    time.Time
	numbers []int64
}

func (m moment) flag() string { return " --at " + m.time.UTC().Format(time.RFC3339Nano) }

const selectNumbers = "SELECT array(SELECT number FROM numbered ORDER BY 1)"

// takeMoment reads shop between two of its writes. The next one follows within milliseconds.
func (a *archiveScenario) takeMoment(name string) moment {
	a.t.Helper()
	a.waitForRows()
	a.shop.writing.Lock()
	defer a.shop.writing.Unlock()
	m := moment{name: name}
	a.scanRow(a.shop.url, selectNumbers+", clock_timestamp()", &m.numbers, &m.time)
	if lost := missingFrom(m.numbers, a.shop.acknowledged()); len(lost) > 0 {
		a.t.Errorf("%s: shop lacks the acknowledged rows %v", name, lost)
	}
	return m
}

// momentWithoutPrimary returns the middle of the longest pause between the rows of shop.
func (a *archiveScenario) momentWithoutPrimary() moment {
	a.t.Helper()
	m := moment{name: "failover"}
	a.scanRow(a.shop.url, `SELECT array(SELECT number FROM numbered WHERE at <= began ORDER BY 1), began + pause / 2
		FROM (SELECT at AS began, lead(at) OVER (ORDER BY at) - at AS pause FROM numbered) pauses
		ORDER BY pause DESC NULLS LAST LIMIT 1`, &m.numbers, &m.time)
	return m
}

// missingFrom returns the wanted numbers that a sorted list lacks.
func missingFrom(sorted, wanted []int64) []int64 {
	return slices.DeleteFunc(slices.Clone(wanted), func(n int64) bool {
		_, found := slices.BinarySearch(sorted, n)
		return found
	})
}

// stateCounter counts how often the primary has shown the archive in each sync_state.
type stateCounter struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *stateCounter) sample(ctx context.Context, conn *pgx.Conn) error {
	var states []string
	err := conn.QueryRow(ctx, `SELECT array(SELECT sync_state FROM pg_stat_replication
		WHERE application_name LIKE 'archive-%')`).Scan(&states)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, state := range states {
		c.counts[state]++
	}
	return err
}
