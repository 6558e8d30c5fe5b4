package acts

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"
)

// blockingStore simulates a busy database: each insert blocks until the test lets it proceed.
type blockingStore struct {
	store
	arrived, proceed chan struct{}
}

func (s *blockingStore) wait() {
	s.arrived <- struct{}{}
	<-s.proceed
}

func (s *blockingStore) addUser(ctx context.Context, name, password string) error {
	s.wait()
	return s.store.addUser(ctx, name, password)
}

func (s *blockingStore) addCategory(ctx context.Context, name string) error {
	s.wait()
	return s.store.addCategory(ctx, name)
}

// TestLongNamesHoldDecodeBudget checks that a request keeps its share of the budget while it waits
// for the database.
func TestLongNamesHoldDecodeBudget(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	q := &blockingStore{s.store, make(chan struct{}), make(chan struct{})}
	s.store = q
	url := startServer(t, s).URL
	long := strings.Repeat("x", 2*maxInMemory)
	done := make(chan int)
	for path, body := range map[string]any{
		"/api/v1/users":      map[string]string{"username": long, "password": testPassword},
		"/api/v1/categories": []string{long},
	} {
		b, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			resp, err := http.Post(url+path, "application/json", strings.NewReader(string(b)))
			if err != nil {
				t.Error(err)
				done <- 0
				return
			}
			resp.Body.Close()
			done <- resp.StatusCode
		}()
		<-q.arrived
		if s.decodeBudget.TryAcquire(maxDecoding) {
			s.decodeBudget.Release(maxDecoding)
			t.Errorf("%s: the budget was released while the request waited", path)
		}
		q.proceed <- struct{}{}
		if status := <-done; status != http.StatusCreated {
			t.Errorf("%s: %d", path, status)
		}
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout) // the response arrives before the release
		if err := s.decodeBudget.Acquire(ctx, maxDecoding); err != nil {
			t.Fatalf("%s: the budget was never released", path)
		}
		s.decodeBudget.Release(maxDecoding)
		cancel()
	}
}

// TestUnusedBodyIsNotAwaited checks that a long body on GET or DELETE does not delay the response,
// and that the connection is then closed. A short body keeps the connection open.
func TestUnusedBodyIsNotAwaited(t *testing.T) {
	t.Run("the response does not wait for the idle timeout", func(t *testing.T) { testUnusedBody(t, time.Hour, false) })
	t.Run("the connection is closed by the idle timeout", func(t *testing.T) { testUnusedBody(t, 2*time.Second, true) })
}

func testUnusedBody(t *testing.T, idleTimeout time.Duration, awaitClose bool) {
	s := newTestService(t, Config{Data: t.TempDir()})
	s.bodyIdleTimeout = idleTimeout
	url := startServer(t, s).URL
	for name, x := range map[string]struct {
		fields, body string
		closes       bool
	}{
		"long, partly sent":   {"Content-Length: 100000", strings.Repeat(" ", maxInMemory), true},
		"long, fully sent":    {"Content-Length: 100000", strings.Repeat(" ", 100000), true},
		"unterminated chunks": {"Transfer-Encoding: chunked", fmt.Sprintf("%x\r\n%s", maxInMemory+1, strings.Repeat(" ", maxInMemory+1)), true},
		"exactly the limit":   {fmt.Sprintf("Content-Length: %d", maxInMemory), strings.Repeat(" ", maxInMemory), false},
		"short, in chunks":    {"Transfer-Encoding: chunked", "2\r\n{}\r\n0\r\n\r\n", false},
	} {
		for _, method := range []string{"GET", "DELETE"} {
			t.Run(method+" with "+name, func(t *testing.T) {
				t.Parallel()
				c := dialServer(t, url)
				from := bufio.NewReader(c)
				for range 2 {
					fmt.Fprint(c, method+" /api/v1/acts/1 HTTP/1.1\r\nHost: a\r\n"+x.fields+"\r\n\r\n"+x.body)
					resp, err := http.ReadResponse(from, nil)
					if err != nil {
						t.Fatal(err)
					}
					io.Copy(io.Discard, resp.Body)
					if resp.Close != x.closes {
						t.Errorf("%s, Connection: close = %t", resp.Status, resp.Close)
					}
					if !x.closes {
						continue // send another request on the connection
					}
					if !awaitClose {
						return
					}
					if _, err := from.ReadByte(); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
						t.Errorf("the connection is still open: %v", err)
					}
					return
				}
			})
		}
	}
}
