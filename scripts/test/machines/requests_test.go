package machines_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// TestFailingRequests breaks the shop of testdata/orders with a migration, which its health check does not notice.
// A notification tells of it. The failed requests and a slow one can be found after every orchd has restarted.
func TestFailingRequests(t *testing.T) {
	s := &rollbackScenario{scenario: newScenario(t, testutil.ProofPackage(t))}
	s.deployShop()
	notices := s.watchFailingNotices()
	stopOrders := s.startOrders()
	s.waitForOrders()

	s.expectFailure(s.failingRelease(), "the data were not rolled back")
	s.checkFailingNotice(notices)
	s.runOn(s.via, "code=0; orchctl status --check || code=$?; test $code = 1")
	s.awaitRequests("--failed", "/orders/:id", http.StatusInternalServerError)

	stopOrders()
	began, ended := s.requestSlowView()
	for _, m := range s.Machines {
		s.runOn(m, "systemctl restart orchd")
	}
	s.waitForCluster()
	s.logProgress("every orchd has restarted")
	s.awaitSlowMinute(began, ended)
	if g := s.awaitRequests("--slow", "/reports/yearly", http.StatusOK); g.Count != 1 || g.WorstMS < 12000 {
		t.Errorf("the slow requests = %+v, want one of at least 12 s", g)
	}
	s.awaitRequests("--failed", "/orders/:id", http.StatusInternalServerError)
	s.runOn(s.via, "orchctl stats -p shop web --since 1h\norchctl requests -p shop web --since 1h")
}

// webhookNotice is the body of a notification.
type webhookNotice struct {
	Type      string
	Timestamp time.Time
	Data      struct{ Key string }
	body      string
}

// watchFailingNotices adds a webhook, and returns the first notification that web is failing.
func (s *rollbackScenario) watchFailingNotices() <-chan webhookNotice {
	s.t.Helper()
	listener, err := net.Listen("tcp", s.HostIP()+":0")
	s.must(err)
	notices := make(chan webhookNotice, 1)
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a part is not valid JSON
		n := webhookNotice{body: string(body)}
		if json.Unmarshal(body, &n) == nil && n.Type == "problem" && n.Data.Key == "failing:web" {
			select {
			case notices <- n:
			default:
			}
		}
	})}
	go server.Serve(listener)
	s.t.Cleanup(func() { server.Close() })
	s.runOn(s.via, fmt.Sprintf("orchctl notify add http://%s/hook", listener.Addr()))
	return notices
}

func (s *rollbackScenario) checkFailingNotice(notices <-chan webhookNotice) {
	s.t.Helper()
	var n webhookNotice
	select {
	case n = <-notices:
	case <-s.ctx.Done():
		s.t.Fatal(s.ctx.Err())
	case <-time.After(5 * time.Minute):
		s.t.Fatalf("no notification says that web is failing:\n%s", s.output(s.via, "orchctl status || true"))
	}
	acknowledged := s.orders.since(time.Time{})
	migrated := acknowledged[len(acknowledged)-1].at // no order succeeds after the migration
	delay := n.Timestamp.Sub(migrated).Round(time.Second)
	s.logProgress(fmt.Sprintf("notified %s after the migration: %s", delay, n.body))
	if n.Timestamp.Before(migrated) || n.Timestamp.After(migrated.Add(3*time.Minute)) {
		s.t.Errorf("the notification is of %s, want within three minutes after %s", n.Timestamp, migrated.UTC())
	}
	if strings.Contains(n.body, "/orders") || !strings.Contains(n.body, "orchctl requests") {
		s.t.Errorf("the notification = %s, want the next command and no path", n.body)
	}
}

// requestSlowView makes its request end in a minute without orders, which would keep it out of the 99th percentile.
func (s *rollbackScenario) requestSlowView() (began, ended time.Time) {
	s.t.Helper()
	quietMinute := time.Now().Add(2 * time.Second).Truncate(time.Minute).Add(time.Minute)
	s.waitFor(func() error {
		if began = time.Now(); began.Add(10 * time.Second).Before(quietMinute) {
			return errors.New("the request would end in a minute with orders")
		}
		return nil
	})
	s.runOn(s.via, "curl -fsS -H 'Host: shop.example.com' http://"+s.via.IP+"/reports/yearly")
	return began, time.Now()
}

func (s *rollbackScenario) awaitSlowMinute(began, ended time.Time) {
	s.t.Helper()
	awaitJSON(s, "orchctl stats -p shop web --since 1h", "a slow minute", func(period api.StatsPeriod) bool {
		return slices.ContainsFunc(period.Points, func(p api.StatsPoint) bool {
			return p.Traffic != nil && p.Traffic.P99MS > 10000 &&
				p.At.Add(time.Minute).After(began) && p.At.Before(ended)
		})
	})
}

// awaitRequests returns the recorded requests of web that have a path and a status.
func (s *rollbackScenario) awaitRequests(flag, path string, status int) api.RequestGroup {
	s.t.Helper()
	matches := func(g api.RequestGroup) bool { return g.Path == path && g.Status == status }
	report := awaitJSON(s, "orchctl requests -p shop web --since 1h "+flag, path, func(r api.RequestReport) bool {
		return slices.ContainsFunc(r.Groups, matches)
	})
	return report.Groups[slices.IndexFunc(report.Groups, matches)]
}

// awaitJSON repeats a command until its output matches.
func awaitJSON[T any](s *rollbackScenario, command, want string, matches func(T) bool) (result T) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Minute)
	defer cancel()
	s.must(testcluster.Poll(ctx, 500*time.Millisecond, func() error {
		out, err := s.via.Exec(s.ctx, command+" -o json 2>/tmp/errors || { cat /tmp/errors; exit 1; }")
		var value T
		if err == nil && (json.Unmarshal([]byte(out), &value) != nil || !matches(value)) {
			err = fmt.Errorf("%s = %s, want %s", command, out, want)
		}
		result = value
		return err
	}))
	return result
}
