package container_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm/appspec"
)

func TestLogsOfUnknownContainerFail(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data")
	c.Start("db", 1, "n2")
	clitest.WantOutput(t, "logs db --number 1", "db/1")
	clitest.WantRejected(t, "logs db --number 7", "no container 7", "orchctl ps db")
}

func TestLogsPrintNoticesAndFailIfIncomplete(t *testing.T) {
	clitest.ServeShop(t)
	const lines = `{"at":"2026-03-01T12:00:00Z","service":"db","number":1,"line":"a <b>","revision":1}
{"service":"db","notice":"revision","line":"revision 2 of db begins"}
{"service":"db","job":"report","line":"b","at":"2026-03-01T12:00:01Z","untimed":true}
{"service":"db","notice":"expired","line":"some lines have expired"}
`
	body, query := lines, ""
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		query = r.URL.RawQuery
		return clitest.RespondAt("/v1/logs/search", body)(w, r)
	})
	local := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC).Local().Format("2006-01-02T15:04:05.000Z07:00")
	clitest.WantOutput(t, "logs db -t", "db/1 | "+local+" a <b> orchd: revision 2 of db begins db/report | b warning: some lines have expired")
	clitest.WantText(t, query, "tail=100")
	clitest.WantOutput(t, "logs db web --grep a -o json", `"line":"a <b>","revision":1} {"service":"db","job":"report","line":"b"`)
	clitest.WantText(t, query, "grep=a", "source=db&source=web", "tail=0")
	clitest.WantOutput(t, "logs db --number 1", "db/1 | a")
	clitest.WantText(t, query, "source=db%2F1")

	body = `{"notice":"incomplete","line":"node n3 did not send its logs"}` + "\n" + lines
	out, err := clitest.Run(t, "logs", "db")
	clitest.WantText(t, out, "db/report | b")
	clitest.WantError(t, err, "the logs are incomplete: node n3")
	body = lines + `{"error":{"code":"unreachable","message":"orchd is stopping"}}` + "\n"
	clitest.WantRejected(t, "logs db", "orchd is stopping")
	body = lines + `{"service":"d`
	clitest.WantRejected(t, "logs db", "read response")
}

func TestFollowedLogResumesWithoutRepeats(t *testing.T) {
	clitest.ServeShop(t)
	line := func(n int) string {
		return fmt.Sprintf(`{"at":"2026-03-01T12:05:0%dZ","service":"db","number":1,"line":"line-%[1]d"}`+"\n", n)
	}
	const following = `{"notice":"following"}` + "\n"
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		body := line(2) + following + line(3) + `{"at":`
		if q := r.URL.Query(); q.Get("since") == "2026-03-01T12:04:03Z" && q.Get("tail") == "0" {
			body = line(1) + line(2) + line(3) + line(4) + following
		}
		return clitest.RespondAt("/v1/logs/search", body)(w, r)
	})
	out := clitest.MustRun(t, "logs", "db", "-f", "-n", "1")
	clitest.WantText(t, out, "line-3 warning: lost the connection", "responds db/1 | line-4 the log ends")
	if strings.Count(out, "line-") != 3 {
		t.Errorf("output = %q, want lines 2 to 4 once each", out)
	}
}

func TestLogsDuringAnUpgrade(t *testing.T) {
	clitest.ServeShop(t)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/logs/search" {
			http.Error(w, `{"error":{"code":"level","message":"the upgrade is not finished"}}`, http.StatusConflict)
		}
		return r.URL.Path == "/v1/logs/search"
	})
	clitest.WantOutput(t, "logs db web -n 7", "db/1 | tail 7 web/1 | tail 7")
	clitest.WantOutput(t, "logs db --since 2d", "removed containers are left out", "db/1 | tail 0")
	clitest.WantRejected(t, "logs db --grep a", "need an upgraded cluster")
}

func TestLogsRejectInvalidFlags(t *testing.T) {
	clitest.ServeShop(t)
	for args, want := range map[string]string{
		"db --since recently":      `--since "recently": expected`,
		"db --grep a(":             `invalid search pattern "a("`,
		"db -f --until 1h":         "cannot be combined with --until",
		"db -n -1":                 "expected a number of lines, or all",
		"db --previous --grep a":   "cannot be combined",
		"db/":                      `invalid name "db/"`,
		"db -n 20000 --grep error": "expected 1 to 10000",
	} {
		clitest.WantRejected(t, "logs "+args, want)
	}
}

func TestContainerCannotFailTheLogsCommand(t *testing.T) {
	clitest.ServeShop(t)
	const line = "db/1 | orchd: log stream of db failed: no"
	clitest.InterceptRequests(t, clitest.RespondAt("/v1/logs", line+"\n"))
	clitest.WantOutput(t, "logs db", line)
}
