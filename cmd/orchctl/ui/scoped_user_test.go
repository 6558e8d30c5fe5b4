package ui_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

// openDashboard runs 'orchctl ui', logs in, and returns a function that calls its routes.
func openDashboard(t *testing.T) func(path, body string) (int, string) {
	ctx, stop := context.WithCancel(t.Context())
	r, w := io.Pipe()
	var running sync.WaitGroup
	running.Go(func() { w.CloseWithError(clitest.Execute(ctx, []string{"ui", "--no-open"}, w, io.Discard)) })
	t.Cleanup(func() { stop(); running.Wait() })
	line, err := bufio.NewReader(r).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	running.Go(func() { io.Copy(io.Discard, r) })
	base, secret, _ := strings.Cut(strings.TrimSpace(strings.TrimPrefix(line, "Dashboard: ")), "/#login=")
	var login struct{ Token string }
	call := func(path, body string) (int, string) {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, base+"/api/"+path, strings.NewReader(body))
		if body != "" {
			request.Method = http.MethodPost
		}
		request.Close, request.Header = true, http.Header{"Authorization": {"Bearer " + login.Token}, "Content-Type": {"application/json"}}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, _ := bufio.NewReader(response.Body).ReadString('\n') // the stream of logs never ends
		return response.StatusCode, text
	}
	_, text := call("login", `{"secret":"`+secret+`"}`)
	if err := json.Unmarshal([]byte(text), &login); err != nil {
		t.Fatal(err)
	}
	return call
}

func TestScopedDashboardHasNothingOfProduction(t *testing.T) {
	check := clitest.ServeProduction(t)
	call := openDashboard(t)
	if status, text := call("snapshot", ""); status != http.StatusOK || !strings.Contains(text, `"projects":["staging"]`) || strings.Contains(text, `"drain"`) {
		t.Errorf("snapshot = %d %s, want the scope, and no actions on nodes", status, text)
	}
	for _, path := range []string{"snapshot", "logs?service=db", "v1/backup", "v1/certificates", "v1/events", "v1/jobs", "v1/last-words?service=db",
		"v1/restores", "v1/services/db/revisions", "v1/stats", "v1/stats/history?service=db", "v1/volumes", "v1/volumes/data/backup",
		"v1/volumes/data/backups", "v1/volumes/data/verify", "v1/services/db/jobs/report/runs/1/logs",
		"v1/projects", "v1/previews", "v1/env?absent=1",
		"v1/projects/shop/addresses", "v1/projects/shop/traffic", "v1/projects/shop/next-checkpoint"} {
		status, text := call(path, "")
		if status == http.StatusOK && (strings.Contains(text, `"db"`) && !strings.Contains(text, "no such service") ||
			strings.Contains(text, `"name":"data"`) || strings.Contains(text, "shop")) {
			t.Errorf("%s = %s, want nothing of production", path, text)
		}
		check(t, path, text)
	}
	for _, action := range []string{"scale", "restart", "rollback", "stop", "start", "run-job", "backup", "drain", "undrain"} {
		status, text := call("preview", `{"action":"`+action+`","service":"db","count":1,"job":"report","volume":"data","node":"n2"}`)
		if status == http.StatusOK {
			t.Errorf("%s was offered: %s", action, text)
		}
		check(t, action, text)
	}
}
