package stats_test

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
)

func clientEntry(name string, requests uint64, timeMS float64, services ...string) api.ClientEntry {
	return api.ClientEntry{Name: name, ClientLoad: api.ClientLoad{Requests: requests, TimeMS: timeMS}, Services: services}
}

func TestClientsTables(t *testing.T) {
	clitest.ServeShop(t)
	crawler := clientEntry("ExampleBot/1.2", 800, 450, "a", "b", "c", "d")
	crawler.Refused = 300
	report := api.ClientReport{
		ClientCounts: api.ClientCounts{
			ClientLoad: api.ClientLoad{Requests: 1000, Refused: 300, TimeMS: 500},
			Agents: api.ClientRanking{Top: []api.ClientEntry{
				crawler, clientEntry("", 150, 25, "a"), clientEntry("a\x1b[2J\u009b\a\n\tb", 50, 25, "a"),
			}},
			Networks: api.ClientRanking{Estimated: true},
		},
		BehindProxy: true, Advice: "all clients look like one proxy",
		Missing: []api.MissingNode{{Node: "n3", Reason: "it is dead"}},
	}
	for i := range 12 {
		report.Networks.Top = append(report.Networks.Top, clientEntry(fmt.Sprintf("10.0.%d.0/24", i), 10, 5, "a"))
	}
	lastQuery := serveReports(t, map[string]any{"/v1/clients": report})

	for args, want := range map[string][]string{
		"web": {
			"REQUESTS SHARE TIME REFUSED USER AGENT 800 80.0% 90.0% 300 ExampleBot/1.2 150 15.0% 5.0% 0 (none)",
			"NETWORK (estimated)", "10.0.9.0/24 900 90.0% 90.0% 300 (others)", "1000 requests came from outside",
			"has sent at least what is shown", "all clients look like one proxy", "n3 is not included: it is dead",
		},
		"-p shop":     {"SERVICES USER AGENT 800 80.0% 90.0% 300 a,b,+2 ExampleBot/1.2", "to project shop"},
		"web -o json": {`"behind_proxy": true`, `"estimated": true`},
	} {
		out, _, err := clitest.RunWithStreams(t, "clients "+args)
		if err != nil {
			t.Fatal(err)
		}

		clitest.WantText(t, strings.Join(strings.Fields(out), " "), want...)
		if !strings.Contains(args, "json") && strings.ContainsAny(out, "\x1b\u009b\a\t") {
			t.Errorf("clients %s printed control characters: %q", args, out)
		}
		if q := lastQuery(); q.Get("service") != "web" && q.Get("project") != "shop" {
			t.Errorf("clients %s: query = %v, want its service or project", args, q)
		}
	}
}

func TestClientsWithoutRequests(t *testing.T) {
	clitest.ServeShop(t)
	serveReports(t, map[string]any{"/v1/clients": api.ClientReport{}})

	out, _, err := clitest.RunWithStreams(t, "clients web")

	if want := "no requests came from outside in the last 5 minutes\n"; err != nil || out != want {
		t.Errorf("output = %q, %v; want %q", out, err, want)
	}
}
