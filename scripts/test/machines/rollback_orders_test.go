package machines_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// schema names the column that the failing release of testdata/orders renames.
type schema string

const (
	oldSchema      schema = "note"
	migratedSchema schema = "comment"
)

// startOrders sends numbered orders through every machine until stop is called or the test ends. It never
// repeats one, because a retry would hide that the first attempt was lost.
func (s *rollbackScenario) startOrders() (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	var last atomic.Int64
	var senders sync.WaitGroup
	for _, m := range s.Machines {
		senders.Go(func() {
			repeat(ctx, rowInterval, func(ctx context.Context) {
				number := last.Add(1)
				url := fmt.Sprintf("http://%s/orders/%d", m.IP, number)
				req, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
				req.Host = "shop.example.com"
				resp, err := client.Do(req)
				if err != nil {
					return
				}
				resp.Body.Close()
				if resp.StatusCode == http.StatusOK {
					s.orders.add(number, m.Name)
				}
			})
		})
	}
	stop = func() { cancel(); senders.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// waitForOrders waits until the shop takes orders.
func (s *rollbackScenario) waitForOrders() {
	s.t.Helper()
	start := time.Now()
	s.waitFor(func() error {
		if count := len(s.orders.since(start)); count < 10 {
			return fmt.Errorf("only %d new orders were acknowledged", count)
		}
		return nil
	})
}

// query returns the rows of a query of the shop's database.
func (s *rollbackScenario) query(sql string) string {
	s.t.Helper()
	return s.output(s.via, `orchctl exec -p shop db -- psql -XAtc "`+sql+`" postgres 2>/tmp/errors ||
{ cat /tmp/errors; exit 1; }`)
}

// storedOrders fails unless the database has the schema.
func (s *rollbackScenario) storedOrders(want schema) map[int64]bool {
	s.t.Helper()
	query := fmt.Sprintf("select id from orders_order where %s = 'paid'", want)
	stored := map[int64]bool{}
	for field := range strings.FieldsSeq(s.query(query)) {
		number, err := strconv.ParseInt(field, 10, 64)
		s.must(err)
		stored[number] = true
	}
	return stored
}

// checkOrders checks that the database has the schema, and every order that was acknowledged on those data.
// The migrated data have the orders up to the first rollback. The old data have those before the checkpoint,
// and those since that rollback.
func (s *rollbackScenario) checkOrders(want schema) {
	s.t.Helper()
	acknowledged := s.orders.since(s.baseline)
	stored := s.storedOrders(want)
	var before, after, later []int64
	for _, a := range acknowledged {
		switch {
		case a.at.Before(s.checkpointAt):
			before = append(before, a.number)
		case a.at.Before(s.firstRollbackAt):
			after = append(after, a.number)
		default:
			later = append(later, a.number)
		}
	}
	if len(before) == 0 || len(after) == 0 {
		s.t.Fatalf("%d orders before the checkpoint and %d after it, want some of both", len(before), len(after))
	}
	required, foreign := slices.Concat(before, later), after[len(after)-1:]
	if want == migratedSchema {
		required, foreign = slices.Concat(before, after), later
	}
	count := len(required)
	if lost := slices.DeleteFunc(required, func(n int64) bool { return stored[n] }); len(lost) > 0 {
		s.t.Fatalf("the data with the column %s lack %d of %d acknowledged orders: %v", want, len(lost), count, lost)
	}
	if slices.ContainsFunc(foreign, func(n int64) bool { return stored[n] }) {
		s.t.Fatalf("the data with the column %s have some of the orders %v, which belong to the others", want, foreign)
	}
	s.logProgress(fmt.Sprintf("the data with the column %s have all %d orders; %d came during the failed release",
		want, count, len(after)))
}
