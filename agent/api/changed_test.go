package api

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
)

// proposalScript is a Proposer that has one scripted result for each proposal.
type proposalScript struct {
	Proposer
	results []string
}

func (p *proposalScript) Propose(ctx context.Context, _ fsm.Command) (any, error) {
	result := p.results[0]
	p.results = p.results[1:]
	switch result {
	case "changed", "unchanged":
		RecordChange(ctx, result == "changed")
	case "no header":
		withoutHeader := clientOfHandler(func(http.ResponseWriter, *http.Request) {})
		return nil, withoutHeader.UndrainNode(ctx, "n1")
	case "lost":
		return nil, ErrUnknown
	case "no leader":
		return nil, ErrNoLeader
	}
	return nil, nil
}

func (p *proposalScript) CatchUp(context.Context) error { return nil }

func TestChangedHeaderIsSetOnlyIfKnown(t *testing.T) {
	for proposals, want := range map[string]string{
		"changed":             "true",
		"unchanged":           "false",
		"no leader,unchanged": "false",
		"changed,unchanged":   "true",
		"lost,changed":        "true",
		"lost,unchanged":      "",
		"no header":           "",
		"unchanged,no header": "",
		"not recorded":        "",
	} {
		script := &proposalScript{results: strings.Split(proposals, ",")}
		s, response := &Server{backend: Backend{Proposer: script}}, httptest.NewRecorder()
		recordEffects(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var err error
			for err == nil && len(script.results) > 0 {
				err = s.commitCommand(r.Context(), idempotent, fsm.LabelNode{})
			}
			reply(w, struct{}{}, err)
		})).ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/", nil))
		if got := response.Result().Header.Get("Orch-Changed"); got != want || response.Code != http.StatusOK {
			t.Errorf("%s: status %d with header %q, want 200 with %q", proposals, response.Code, got, want)
		}
	}
}

func TestRunChangeReportsARepeatedStop(t *testing.T) {
	c := clientOf(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(changedHeader, "false")
		io.WriteString(w, "{}")
	})
	unchanged, err := c.RunChange(t.Context(), func(ctx context.Context) error { return c.StopService(ctx, "web") })
	if err != nil || !unchanged {
		t.Errorf("unchanged = %t, %v; want true", unchanged, err)
	}
}

func TestRunChangeTrustsTheHeader(t *testing.T) {
	for header, want := range map[string]bool{"true": false, "false": true} {
		var paths []string
		c := clientOf(func(w http.ResponseWriter, r *http.Request) {
			paths = append(paths, r.URL.Path)
			w.Header().Set(changedHeader, header)
			io.WriteString(w, "{}")
		})
		unchanged, err := c.RunChange(t.Context(), func(ctx context.Context) error { return c.UndrainNode(ctx, "n1") })
		if err != nil || unchanged != want {
			t.Errorf("header %s: unchanged = %t, %v; want %t", header, unchanged, err, want)
		}
		if want := []string{"/v1/nodes/n1/undrain"}; !slices.Equal(paths, want) {
			t.Errorf("requests = %v, want %v", paths, want)
		}
	}
}
