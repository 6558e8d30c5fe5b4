package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	leakedSecret = "correct-horse"
	coloredLine  = "\x1b[32mready\x1b[0m\n"
)

// leakingLogs has the output of a service that prints its secret.
type leakingLogs struct{ LogSearcher }

func (leakingLogs) Logs(_ context.Context, _ api.LogQuery, w io.Writer) error {
	for _, b := range []byte(coloredLine + "key " + leakedSecret + "\nagain " + leakedSecret) {
		if _, err := w.Write([]byte{b}); err != nil {
			return err
		}
	}
	return nil
}

func (leakingLogs) CrashLogs(context.Context, api.LogQuery) ([]api.CrashLog, error) {
	return []api.CrashLog{{Service: "web", Text: leakedSecret}}, nil
}

func (leakingLogs) SearchLogs(_ context.Context, q api.LogSearch, _ []string, emit func(api.LogEntry) error) error {
	line := fmt.Sprintf(`{"path":"/hook/%s","count":1,"method":"masked=%t"}`, leakedSecret, q.Masked)
	return emit(api.LogEntry{Service: "web", Line: line})
}

func TestRoleReadSeesNoSecretsInLogsAndPaths(t *testing.T) {
	n := startTwoProjects(t)
	spec := appspec.Spec{Name: "web", Image: "web:1", Private: true, SecretEnv: map[string]string{"KEY": leakedSecret}}
	if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: spec.WithDefaults()}); err != nil {
		t.Fatal(err)
	}

	for role, shown := range map[fsm.Role]string{fsm.RoleRead: "(secret)", fsm.RoleDeploy: leakedSecret} {
		s := newTestServer(n, WithIdentify(func(*http.Request) api.Identity { return api.Identity{Role: role} }))
		s.backend.Unsealer = markingKeys{}
		s.backend.Logs, s.backend.LogSearch = leakingLogs{}, leakingLogs{}
		c := clientThrough(inProcessTransport{s.routes()})

		var out strings.Builder
		logsErr := c.Logs(t.Context(), api.LogQuery{Service: "web"}, &out)
		searchErr := c.SearchLogs(t.Context(), api.LogSearch{Sources: []string{"web"}}, func(e api.LogEntry) error {
			_, err := out.WriteString(e.Line)
			return err
		})
		crashes, crashErr := c.CrashLogs(t.Context(), api.LogQuery{Service: "web"})
		requests, requestsErr := c.Requests(t.Context(), api.RequestQuery{})
		if err := errors.Join(logsErr, searchErr, crashErr, requestsErr); err != nil {
			t.Fatal(err)
		}

		got := fmt.Sprint(out.String(), crashes, requests)
		isAsExpected := strings.Count(got, shown) == 5 && strings.HasPrefix(got, coloredLine)
		if !isAsExpected || strings.Contains(got, "masked=true") != (role == fsm.RoleRead) {
			t.Errorf("role %s got %q, want %s five times, and the other line unchanged", role, got, shown)
		}
	}
}
