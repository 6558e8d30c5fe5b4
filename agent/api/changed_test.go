package api

import (
	"context"
	"io"
	"net/http"
	"slices"
	"testing"
)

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
