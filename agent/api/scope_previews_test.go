package api

import (
	"net/http"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The view of such a user has a record of the parent, which a handler may take for one of their projects.
func TestNoRouteShowsTheParentToAUserOfItsPreviews(t *testing.T) {
	user := Identity{Name: "reviewer", Role: fsm.RoleAdmin, Projects: appspec.PreviewsPrefix + "prod"}
	n := startTwoProjects(t)
	grant := fsm.Grant{User: fsm.User{Name: user.Name, Role: user.Role, Key: "kr", Projects: user.Projects}}
	if _, err := n.ProposeHere(t.Context(), grant); err != nil {
		t.Fatal(err)
	}

	identify := WithIdentify(func(*http.Request) Identity { return user })
	server := newTestServer(n, identify, withVolumePeer(idleVolumePeer{}))
	names := strings.NewReplacer("projects/{name}", "projects/prod", "{name}", "prod-db", "{key}", "prod-db")
	// The user knows their own scope, and so the name of its isolated parent.
	withoutKnown := strings.NewReplacer(string(user.Projects), "", `"isolated":{"prod":[]}`, "")

	for _, pattern := range openToScopedUsers {
		if !strings.HasPrefix(pattern, "GET ") {
			continue
		}

		request := names.Replace(pattern)
		w := requestAs(server.routes(), "", request)
		body := withoutKnown.Replace(w.Body.String())
		if w.Code == http.StatusOK && strings.Contains(request+body, "prod") {
			t.Errorf("%s: %s, want nothing of project prod", request, w.Body)
		}
	}
}
