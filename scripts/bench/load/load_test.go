package main

import (
	"bytes"
	"context"
	"encoding/json"
	"image/jpeg"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"orch/acts"
	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startActs runs a real acts server in a temporary directory and returns its base URL.
func startActs(t *testing.T) string {
	t.Helper()
	addr := testutil.ReserveAddr()
	ctx, cancel := context.WithCancel(context.Background())
	c := acts.Config{Listen: addr, Data: t.TempDir(), MaxPhoto: acts.DefaultMaxPhoto, MaxStorage: 1,
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}
	ended := make(chan error, 1)
	go func() { ended <- acts.Run(ctx, c) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		http.DefaultClient.CloseIdleConnections()
	})
	for deadline := time.Now().Add(20 * time.Second); ; {
		resp, err := http.Get("http://" + addr + "/api/v1/_health")
		if err == nil {
			resp.Body.Close()
			return "http://" + addr
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func get[T any](t *testing.T, url string) (status int, value T) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	if len(b) > 0 {
		if err := json.Unmarshal(b, &value); err != nil {
			t.Fatal(err)
		}
	}
	return resp.StatusCode, value
}

func TestVisitsReadVoteAndPost(t *testing.T) {
	base := startActs(t)
	var out bytes.Buffer
	err := run(t.Context(), []string{"-addr", base, "-users", "3", "-rate", "200", "-requests", "600",
		"-for", "60s", "-keep", "-photo", "2000"}, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	for _, want := range []string{"600 requests, 0 failed", "POST 201", "GET 200"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
	if _, n := get[[]int64](t, base+"/api/v1/acts/count"); len(n) != 1 || n[0] == 0 {
		t.Errorf("number of acts = %v, want at least one", n)
	}
}

func TestRunDeletesItsData(t *testing.T) {
	base := startActs(t)
	args := []string{"-addr", base, "-users", "3", "-rate", "200", "-requests", "150"}
	if err := run(t.Context(), args, io.Discard); err != nil {
		t.Fatal(err)
	}
	if status, names := get[[]string](t, base+"/api/v1/users"); status != http.StatusNoContent {
		t.Errorf("users after the run = %v, want none", names)
	}
	if status, names := get[map[string]int](t, base+"/api/v1/categories"); status != http.StatusNoContent {
		t.Errorf("categories after the run = %v, want none", names)
	}
}

func TestRunStopsAfterDuration(t *testing.T) {
	base := startActs(t)
	start := time.Now()
	// The request limit would take hours to reach, so only -for can stop the run.
	// It must also leave time to hash the user's password on a busy machine.
	args := []string{"-addr", base, "-users", "1", "-rate", "10", "-for", "5s", "-requests", "10000000"}
	if err := run(t.Context(), args, io.Discard); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(start); took < 5*time.Second {
		t.Errorf("the run stopped after %s, want at least 5s", took)
	}
}

// A slow service cannot delay setup beyond -for, or cleanup beyond cleanupTimeout.
func TestSetupAndCleanupAreTimeLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Default()
		c.For, c.Users, c.Categories, c.Requests = 10*time.Second, 1000, 1000, 3000
		start := time.Now()
		data, err := newDataset(c, start)
		if err != nil {
			t.Fatal(err)
		}
		var requests atomic.Int64
		v := newVisitor(c, start)
		v.http.Transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
			if requests.Add(1); r.Method == http.MethodDelete {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			select { // no single request times out
			case <-time.After(100 * time.Millisecond):
				return &http.Response{StatusCode: http.StatusCreated, Body: http.NoBody}, nil
			case <-r.Context().Done():
				return nil, r.Context().Err()
			}
		})
		if err := generateLoad(t.Context(), c, data, v, io.Discard); err == nil || !strings.Contains(err.Error(), "-for 10s expired") {
			t.Errorf("error = %v, want -for to have expired", err)
		}
		if took, n := time.Since(start), requests.Load(); took > c.For || n < 90 || n > 101 {
			t.Errorf("setup took %s and %d requests, want at most 10s and about 100", took, n)
		}
		data.users, data.categories = data.users[:3], data.categories[:3]
		start = time.Now()
		if err := cleanUp(t.Context(), c, data, v); err == nil || strings.Count(err.Error(), "\n") > 0 {
			t.Errorf("cleanUp = %v, want a one-line error", err)
		}
		if took := time.Since(start); took > cleanupTimeout {
			t.Errorf("cleanup took %s, want at most cleanupTimeout", took)
		}
	})
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestFailuresAreReportedAndCounted(t *testing.T) {
	var n atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && n.Add(1)%2 == 0 {
			http.Error(w, "crashed", http.StatusInternalServerError)
			return
		}
		w.WriteHeader(http.StatusCreated)
		io.WriteString(w, "{}")
	}))
	defer s.Close()
	var out bytes.Buffer
	err := run(t.Context(), []string{"-addr", s.URL, "-rate", "500", "-requests", "100"}, &out)
	if err == nil || !strings.Contains(err.Error(), "requests failed") || !strings.Contains(out.String(), "failed: GET 500: crashed") {
		t.Errorf("error %v, report:\n%s", err, &out)
	}
}

func TestUnreachableServiceIsReported(t *testing.T) {
	addr := testutil.ReserveAddr()
	err := run(t.Context(), []string{"-addr", "http://" + addr}, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "is the service running at this address?") {
		t.Errorf("error = %v, want a hint about the address", err)
	}
}

func TestAllInvalidFlagsAreReported(t *testing.T) {
	err := run(t.Context(), []string{"-addr", "127.0.0.1:80", "-rate", "0", "-burst", "0.5", "-for", "48h", "-requests", "0", "-people", "0", "-skew", "1", "-photo", "1", "-users", "1000"}, io.Discard)
	if err == nil {
		t.Fatal("invalid flags were accepted")
	}
	for _, flag := range []string{"-addr", "-rate", "-burst", "-for", "-requests", "-people", "-skew", "-photo"} {
		if !strings.Contains(err.Error(), flag+" ") {
			t.Errorf("%s is not named in: %v", flag, err)
		}
	}
}

func TestArrivalsMatchMeanRateAndBurstShare(t *testing.T) {
	c := Default()
	p := newArrivalProcess(c)
	const end = 10_000 * time.Second
	perSecond := map[int]int{}
	visits := 0
	for at := p.Next(); at < end; at = p.Next() {
		visits++
		perSecond[int(at/time.Second)]++
	}
	share := c.BurstLength.Seconds() / (c.BurstLength + c.BurstInterval).Seconds()
	want := end.Seconds() * c.Rate * (1 - share + share*c.Burst)
	if ratio := float64(visits) / want; ratio < 0.85 || ratio > 1.15 {
		t.Errorf("%d visits, want about %.0f", visits, want)
	}
	busy := 0
	for _, n := range perSecond {
		if float64(n) > 4*c.Rate {
			busy++
		}
	}
	if got := float64(busy) / end.Seconds(); got < share/2 || got > share*1.5 {
		t.Errorf("%.3f of the seconds are bursts, want about %.3f", got, share)
	}
}

func TestCategoriesAreZipf(t *testing.T) {
	c := Default()
	z := rand.NewZipf(rand.New(rand.NewPCG(1, 3)), c.Skew, 1, uint64(c.Categories-1))
	counts := make([]int, c.Categories)
	for range 10_000 {
		counts[z.Uint64()]++
	}
	if counts[0] < 2*counts[1] || counts[1] <= counts[5] || counts[11] == 0 {
		t.Errorf("counts = %v, want a Zipf distribution", counts)
	}
}

func TestPhotoIsJPEGOfRequestedSize(t *testing.T) {
	for _, size := range []int{2 << 10, 40 << 10, 300 << 10} {
		b, err := generatePhoto(size, 1)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := jpeg.Decode(bytes.NewReader(b)); err != nil {
			t.Error(err)
		}
		if ratio := float64(len(b)) / float64(size); ratio < 0.5 || ratio > 1.6 {
			t.Errorf("photo of %d bytes requested, got %d", size, len(b))
		}
	}
}

func TestHistogramQuantiles(t *testing.T) {
	var h histogram
	for i := range 1000 {
		h.add(time.Duration(i+1) * time.Millisecond)
	}
	for q, want := range map[float64]time.Duration{0.5: 500 * time.Millisecond, 0.99: 990 * time.Millisecond} {
		if got := h.quantile(q); got < want || float64(got) > 1.13*float64(want) {
			t.Errorf("quantile %v is %s, want %s", q, got, want)
		}
	}
}
