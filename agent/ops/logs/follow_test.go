package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/ops/logs/archive"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// followUntil returns the lines and notices up to the given line.
func (f searchFixture) followUntil(t *testing.T, last string) (lines []string) {
	q := api.LogSearch{Sources: []string{"web/1"}, Since: second(30), Follow: true}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	err := f.SearchLogs(ctx, q, nil, func(e api.LogEntry) error {
		if e.Notice != api.LogFollowing {
			lines = append(lines, e.Line)
		}
		if e.Line == last {
			return errReaderDone
		}
		return nil
	})
	if !errors.Is(err, errReaderDone) {
		t.Fatal(err)
	}
	return lines
}

const lostLines = "lost the lines of web/1 from 1999-03-01 12:00:30.000 UTC to 1999-03-01 12:00:40.000 UTC: " +
	"Docker rotated its log before they were read"

// rotatingEngine deletes the lines after the first before they are followed.
type rotatingEngine struct{}

func (rotatingEngine) Logs(_ context.Context, _ string, o engine.Output, w io.Writer) error {
	n := 30
	if o.Follow {
		n = 40
	}
	if o.Resumes {
		o.Lost(o.Since, second(n))
	}
	_, err := fmt.Fprintf(w, "%s %d\n", archive.Stamp(second(n)), n)
	return err
}

func TestFollowSaysWhichLinesTheEngineHasLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSearchFixture(t)
		f.cfg.Engine = rotatingEngine{}
		f.cfg.Containers = func(context.Context) ([]engine.Container, error) {
			return []engine.Container{{ID: "loud", State: "running", Labels: webLabels}}, nil
		}
		if got, want := f.followUntil(t, "40"), []string{"30", lostLines, "40"}; !slices.Equal(got, want) {
			t.Errorf("followed %q, want %q", got, want)
		}
	})
}

func TestFollowSaysWhichLinesAKeptFileLacks(t *testing.T) {
	for oldest, want := range map[int][]string{30: {"30", "40", "50"}, 40: {"30", lostLines, "40", "50"}} {
		synctest.Test(t, func(t *testing.T) {
			f := newSearchFixture(t)
			f.cfg.Engine = rotatingEngine{}

			// The container is removed once its history has been read.
			var looks atomic.Int32
			f.cfg.Containers = func(context.Context) ([]engine.Container, error) {
				switch looks.Add(1) {
				case 1:
					return []engine.Container{{ID: "loud", State: "running", Labels: webLabels}}, nil
				case 2:
					f.keepAs("loud", slices.Compact([]int{oldest, 40, 50})...)
				}
				return nil, nil
			}

			if got := f.followUntil(t, "50"); !slices.Equal(got, want) {
				t.Errorf("with a file from second %d: followed %q, want %q", oldest, got, want)
			}
		})
	}
}

// keepAs is like keep, for the container of web/1 with that ID.
func (f searchFixture) keepAs(id string, seconds ...int) {
	web := archive.Service{Name: "web", Added: 10, Project: "shop", ProjectCreated: 5}
	c := archive.Container{Service: web, ID: id, Replica: "1"}
	f.Archive.Keep(context.Background(), c, func(_ context.Context, w io.Writer) error {
		for _, n := range seconds {
			fmt.Fprintf(w, "%s %d\n", archive.Stamp(second(n)), n)
		}
		return nil
	})
}

// scriptedPeer responds to each request with the next of its streams, and knows only the JSON format.
type scriptedPeer struct{ streams []string }

func (p *scriptedPeer) RoundTrip(*http.Request) (*http.Response, error) {
	if len(p.streams) == 0 {
		return nil, io.EOF
	}
	body := `{"notice":"sources"}` + "\n" + p.streams[0]
	p.streams = p.streams[1:]
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func TestFollowSaysWhichLinesWereLostWhileAPeerWasAway(t *testing.T) {
	entry := func(n int, rest string) string {
		return fmt.Sprintf(`{"at":"%s","service":"web","number":1,%s}`+"\n", archive.Stamp(second(n)), rest)
	}

	for oldest, want := range map[int][]string{30: {"30", "40", "50"}, 40: {"30", "40", "may have " + lostLines, "50"}} {
		synctest.Test(t, func(t *testing.T) {
			peer := &scriptedPeer{[]string{
				entry(30, `"line":"30"`),
				entry(40, `"line":"40"`) + entry(oldest, `"notice":"expired"`) + entry(50, `"line":"50"`),
			}}

			f := newSearchFixture(t)
			f.state.Nodes = append(f.state.Nodes, fsm.Node{ID: "n2", Status: fsm.NodeAlive})
			transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
				return nil, errors.ErrUnsupported
			}}
			transport.RegisterProtocol("http", peer)
			f.cfg.Peer = func(string) (*api.Client, error) { return api.NewClient("127.0.0.1:1", transport), nil }
			if got := f.followUntil(t, "50"); !slices.Equal(got, want) {
				t.Errorf("with a log from second %d: followed %q, want %q", oldest, got, want)
			}
		})
	}
}
