package root_test

import (
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

// Earlier releases stored reasons with the escape sequences of a container's output.
func TestReasonsArePrintedWithoutEscapes(t *testing.T) {
	const reason = `"\u001b[2Jall\u202e fine\u001b]0;title\u0007"`
	t.Chdir(t.TempDir())
	socket := filepath.Join("run", "old.sock")
	clitest.ServeFixedResponses(t, socket, map[string]string{
		"/v1/projects":               "[]",
		"/v1/ps":                     `[{"service": "esc", "number": 1, "reason": ` + reason + `}]`,
		"/v1/status":                 `{"cluster_id": "c", "leader": "n1", "impaired": [{"what": "job", "reason": ` + reason + `}]}`,
		"/v1/events":                 `{"kind": "died", "reason": ` + reason + "}\n",
		"/v1/services/esc/revisions": `[{"revision": 1, "outcome": "failed", "reason": ` + reason + `}]`,
		"/v1/last-words":             `[{"service": "esc", "number": 1, "how": ` + reason + `, "text": "\u001b[31mraw"}]`,
	})
	for _, command := range []string{"ps", "ps -o json", "status", "events", "history esc", "logs esc --previous"} {
		out, err := clitest.Run(t, append(strings.Fields(command), "--addr", socket)...)
		rest, hasLog := strings.CutPrefix(out, "esc/1 | \x1b[31mraw\n")
		if !strings.Contains(rest, "all fine") || strings.Contains(rest, "[2J") || strings.Contains(rest, "title") || hasLog != strings.HasPrefix(command, "logs") {
			t.Errorf("orchctl %s printed %q, %v; want a plain reason, and logs as they are", command, out, err)
		}
	}
}
