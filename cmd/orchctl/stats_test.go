package main

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/scripts/testutil"
)

func TestFollowingStatsSurvivesALostConnection(t *testing.T) {
	socket := filepath.Join(testutil.TempDir(t), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var calls atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		switch calls.Add(1) {
		case 2:
			panic(http.ErrAbortHandler)
		case 4:
			interrupt()
		}
		json.NewEncoder(w).Encode(api.Stats{})
	})}
	go server.Serve(l)
	defer server.Close()
	var stdout, stderr strings.Builder
	err = run(ctx, []string{"--addr", socket, "stats", "-f", "-o", "json"}, &stdout, &stderr)
	if err != nil || strings.Count(stdout.String(), "\n") != 2 || !strings.HasPrefix(stderr.String(), "retrying: ") {
		t.Errorf("got %v, output %q and errors %q; want two lines and a retry", err, &stdout, &stderr)
	}
}
