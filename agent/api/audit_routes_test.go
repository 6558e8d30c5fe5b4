package api

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// readsWithoutGet are the routes that change nothing despite their method. The last two only fill a node's cache.
var readsWithoutGet = []string{"POST /v1/plan", "POST /v1/check", "POST /v1/images/offer", "POST /v1/bundles/{digest}"}

type noMounts struct{}

func (noMounts) AllowedMounts(context.Context, bool) AllowedMounts { return nil }

func TestEveryRouteThatChangesSomethingIsAudited(t *testing.T) {
	wildcard := regexp.MustCompile(`\{\w+\}`)
	for _, route := range (&Server{}).routeTable() {
		if route.access.minRole == "" || !route.audit.isRead {
			continue
		}
		if !strings.HasPrefix(route.pattern, "GET ") && !slices.Contains(readsWithoutGet, route.pattern) {
			t.Errorf("%s is declared a read, want an action", route.pattern)
		}
		n := startTwoProjects(t)
		s, _ := auditedServer(n)
		s.backend.Mounts = noMounts{}
		before := n.View()
		request := strings.Replace(route.pattern, "projects/{name}", "projects/prod", 1)
		requestAs(s.routes(), "eve", wildcard.ReplaceAllString(request, "prod-db")+` {"name":"web","image":"web:1"}`)
		if n.View() != before {
			t.Errorf("%s is declared a read, but has proposed a command", route.pattern)
		}
	}
}

func TestLocksAndRehearsalsAreAuditedWithoutTheirRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, spy := auditedServer(startTwoProjects(t))
		const lock = " /v1/projects/staging/lock?id="
		for _, c := range []struct{ request, want string }{
			{postRehearsal + ` {"ttl":"2m"}`, "ci [staging] apply --rehearse staging/r: ok"},
			{postRehearsal + ` {"ttl":"2m"}`, ""},
			{postRehearsal + ` {"ttl":"1s"}`, "ci [staging] apply --rehearse staging/r: ok"},
			{"POST /v1/projects/prod/rehearsals/r {}", "ci [prod] apply --rehearse prod/r: refused forbidden"},
			{"POST" + lock + "a", "ci [staging] lock staging: ok"},
			{"POST" + lock + "a&renew=1", ""},
			{"POST" + lock + "b", ""},
			{"DELETE" + lock + "a&renew=1", "ci [staging] unlock staging: ok"},
		} {
			w := requestAs(s.routes(), "ci", c.request)
			if got := spy.take(); got != c.want {
				t.Errorf("%s: recorded %q, want %q; response: %s", c.request, got, c.want, w.Body)
			}
		}
	})
}
