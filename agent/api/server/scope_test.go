package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

var stagingAdmin = api.Identity{Name: "ci", Role: fsm.RoleAdmin, Projects: "staging"}

// startTwoProjects returns a node with the projects prod and staging, each with a service db and its volume.
func startTwoProjects(t *testing.T) *fakeNode {
	n := &fakeNode{Store: fsm.NewStore(), isLeader: true}
	commands := []fsm.Command{fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel}}
	for _, project := range []string{"prod", "staging"} {
		name := project + "-db"
		spec := appspec.Spec{Name: name, Image: name, Project: project, Private: true, Volumes: []appspec.Volume{{Name: name, Target: "/data", Scope: appspec.ScopeCluster}},
			Separated: appspec.Separated{Services: map[string]string{"db": name},
				Volumes: map[string]string{"db": name}}}
		commands = append(commands, fsm.PutProject{Name: project, Isolated: true}, fsm.PutService{Spec: spec.WithDefaults(), Fingerprint: "1:" + project})
	}
	commands = append(commands, fsm.Grant{User: fsm.User{Name: "ci", Role: fsm.RoleAdmin, Key: "k", Projects: "staging"}},
		fsm.Grant{User: fsm.User{Name: "dan", Role: fsm.RoleDeploy, Key: "kd"}})
	for _, c := range commands {
		if _, err := n.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// openToScopedUsers repeats the declarations on purpose, so that a mistake in one cannot open a route.
var openToScopedUsers = []string{
	"GET /v1/audit", "POST /v1/bundles/{digest}", "PUT /v1/bundles/{digest}", "GET /v1/calls",
	"GET /v1/certificates", "POST /v1/check", "GET /v1/events", "GET /v1/exec", "GET /v1/images", "POST /v1/images",
	"PUT /v1/images/layer", "POST /v1/images/offer", "GET /v1/images/platform", "GET /v1/jobs", "GET /v1/last-words",
	"GET /v1/logs", "GET /v1/logs/search", "GET /v1/node/report", "GET /v1/nodes", "GET /v1/overview",
	"GET /v1/owners", "POST /v1/plan", "GET /v1/previews", "GET /v1/projects", "GET /v1/projects/{name}/data",
	"POST /v1/projects/{name}/data", "DELETE /v1/projects/{name}/lock", "POST /v1/projects/{name}/lock",
	"POST /v1/projects/{name}/names", "DELETE /v1/projects/{name}/previews/{preview}",
	"POST /v1/projects/{name}/previews/{preview}", "GET /v1/ps", "GET /v1/restores", "GET /v1/run",
	"POST /v1/services", "DELETE /v1/services/{name}", "GET /v1/services/{name}", "GET /v1/services/{name}/forward",
	"POST /v1/services/{name}/jobs/{job}/runs", "GET /v1/services/{name}/jobs/{job}/runs/{run}/logs",
	"POST /v1/services/{name}/restart", "GET /v1/services/{name}/revisions", "GET /v1/services/{name}/rollback",
	"GET /v1/services/{name}/written-files",
	"POST /v1/services/{name}/rollback", "POST /v1/services/{name}/scale", "POST /v1/services/{name}/start",
	"POST /v1/services/{name}/stop", "GET /v1/stats", "GET /v1/stats/history", "GET /v1/status", "GET /v1/volumes",
	"POST /v1/volumes/{key}/accept",
	"GET /v1/services/{name}/files", "PUT /v1/services/{name}/files", "GET /v1/services/{name}/files/containers",
	"DELETE /v1/volumes/{key}", "POST /v1/volumes/{key}/abandon", "GET /v1/volumes/{key}/backup",
	"POST /v1/volumes/{key}/backup", "GET /v1/volumes/{key}/backups", "GET /v1/volumes/{key}/dump",
	"GET /v1/volumes/{key}/export", "GET /v1/volumes/{key}/files", "POST /v1/volumes/{key}/import",
	"POST /v1/volumes/{key}/move", "DELETE /v1/volumes/{key}/restore", "POST /v1/volumes/{key}/restore",
	"GET /v1/volumes/{key}/verify", "POST /v1/volumes/{key}/verify",
	"GET /v1/projects/{name}/images", "GET /v1/backup/projects",
	"GET /v1/projects/{name}/deployments", "POST /v1/projects/{name}/checkpoints",
	"GET /v1/projects/{name}/checkpoints/{id}", "POST /v1/projects/{name}/rollback",
	"POST /v1/projects/{name}/deadline",
	"POST /v1/projects/{name}/rehearsals/{preview}", "POST /v1/projects/{name}/rehearsed-services",
	"POST /v1/projects/{name}/opened-backups/{preview}", "POST /v1/projects/{name}/opened-backups/{preview}/keep",
	"POST /v1/projects/{name}/data-rollback", "GET /v1/requests", "GET /v1/stats/period", "GET /v1/clients",
	"GET /v1/env", "POST /v1/env",
	"POST /v1/projects/{name}/env", "POST /v1/projects/{name}/env/rollback", "DELETE /v1/projects/{name}/env",
}

func TestNoRouteLeaksAnotherProject(t *testing.T) {
	n := startTwoProjects(t)
	identify := WithIdentify(func(*http.Request) api.Identity { return stagingAdmin })
	server := newTestServer(n, identify, withVolumePeer(idleVolumePeer{}))
	handler, before, unseen := server.routes(), n.View(), slices.Clone(openToScopedUsers)
	wildcard, denial := regexp.MustCompile(`\{\w+\}`), scopeDenial(stagingAdmin).Error()
	for _, route := range server.routeTable() {
		pattern := route.pattern
		if pattern == "POST /v1/admit" { // authorized by the join token
			continue
		}
		unseen = slices.DeleteFunc(unseen, func(p string) bool { return p == pattern })
		method, path, _ := strings.Cut(wildcard.ReplaceAllString(pattern, "prod-db"), " ")
		if strings.HasSuffix(path, "/logs") || strings.HasSuffix(path, "/last-words") || strings.HasSuffix(path, "/history") {
			path += "?service=prod-db"
		}
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader("{}")))
		isDenied := w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), denial)
		switch isOpen := slices.Contains(openToScopedUsers, pattern); {
		case isDenied == isOpen:
			t.Errorf("%s: %d %s, but openToScopedUsers has it: %t", pattern, w.Code, w.Body, isOpen)
		case w.Code == http.StatusOK && strings.Contains(path+w.Body.String(), "prod"):
			t.Errorf("%s: %s, want nothing of project prod", pattern, w.Body)
		}
	}
	if len(unseen) > 0 {
		t.Errorf("openToScopedUsers has %q, which are no routes", unseen)
	}
	if n.View() != before {
		t.Errorf("the state has changed: %+v", n.View().Events[len(before.Events):])
	}
}

func TestLeaderChecksTheScopeOfForwardedCommands(t *testing.T) {
	v := startTwoProjects(t).View()
	for _, x := range []struct {
		command fsm.Command
		allowed bool
	}{
		{fsm.RemoveService{Name: "staging-db", By: "ci"}, true},
		{fsm.RemoveService{Name: "prod-db", By: "ci"}, false},
		{fsm.RemoveVolume{Key: "staging-db", By: "ci"}, true},
		{fsm.RemoveVolume{Key: "prod-db", By: "ci"}, false},
		{fsm.BeginRestore{Volumes: []fsm.RestoredVolume{{Key: "staging-db", From: fsm.RestoreSource{Key: "staging-db"}}}, By: "ci"}, true},
		{fsm.BeginRestore{Volumes: []fsm.RestoredVolume{{Key: "staging-db", From: fsm.RestoreSource{Key: "prod-db"}}}, By: "ci"}, false},
		{fsm.BeginRestore{Volumes: []fsm.RestoredVolume{{Key: "prod-new", From: fsm.RestoreSource{Key: "staging-db"}}}, By: "ci"}, false},
		{fsm.KeepImage{Name: "app", Project: "staging", By: "ci"}, true},
		{fsm.SetEnv{Services: []fsm.ServiceEnv{{Service: "staging-db"}}, By: "ci"}, true},
		{fsm.SetEnv{Services: []fsm.ServiceEnv{{Service: "staging-db"}, {Service: "prod-db"}}, By: "ci"}, false},
		{fsm.BeginCheckpoint{Project: "staging", By: "ci"}, true},
		{fsm.BeginCheckpoint{Project: "prod", By: "ci"}, false},
		{fsm.SetAtomicDeadline{Project: "staging", By: "ci"}, true},
		{fsm.SetAtomicDeadline{Project: "prod", By: "ci"}, false},
		{fsm.RollBackProject{Project: "staging", To: 1, By: "ci"}, true},
		{fsm.RollBackProject{Project: "prod", To: 1, By: "ci"}, false},
		{fsm.BeginDataRollback{Project: "staging", To: 1, By: "ci"}, true},
		{fsm.BeginDataRollback{Project: "prod", To: 1, By: "ci"}, false},
		{fsm.KeepImage{Name: "app", By: "ci"}, false},
		{fsm.PutProject{Name: "staging", By: "ci"}, false},
		{fsm.Grant{User: fsm.User{Name: "eve", By: "ci"}}, false},
		{fsm.RemoveProject{Name: "prod", By: "dan"}, true},
		{fsm.RemoveProject{Name: "staging", By: "dan"}, false}, // it would revoke ci
	} {
		if err := authorizeProposal(api.Identity{Node: "n2"}, v, x.command); (err == nil) != x.allowed {
			t.Errorf("%#v: error = %v, want allowed: %t", x.command, err, x.allowed)
		}
	}
}

// crowdedNode has room for nothing, and gives the number of services that it saw as the reason.
type crowdedNode struct{}

func (crowdedNode) UnplacedRows(v *fsm.State) map[string]fsm.Container {
	row := fsm.Container{Number: 1, Reason: fmt.Sprint(len(v.Services), " services")}
	return map[string]fsm.Container{"prod-db": row, "staging-db": row}
}

func TestScopedUserSeesThatOtherProjectsTakeUpRoom(t *testing.T) {
	n := startTwoProjects(t)
	s := New(Backend{State: n, Status: n, Unplaced: crowdedNode{}}, slog.New(slog.DiscardHandler),
		WithIdentify(func(*http.Request) api.Identity { return stagingAdmin }))

	body := requestAs(s.routes(), "", "GET /v1/ps?all=1").Body.String()
	if !strings.Contains(body, "2 services") || strings.Contains(body, "prod") {
		t.Errorf("rows = %s, want only staging-db, judged against both services", body)
	}
}

type fixedStatus struct {
	StatusReporter
	status api.Status
}

func (f fixedStatus) Status(context.Context) api.Status { return f.status }

func TestScopedStatusAndFigures(t *testing.T) {
	status := api.Status{Nodes: []api.NodeInfo{{ID: "n1", Data: "volume prod-db moves",
		Blocked: "prod-db/1 has no node"}},
		CodedNotes: []fsm.CodedNote{{Message: "staging-db, without a subject"},
			{Message: "prod-db and staging-db share a node", Subjects: []fsm.Cause{{Service: "prod-db"}, {Service: "staging-db"}}}},
		Impaired: []api.Impairment{{What: "notify", Subject: "staging-db", Reason: "prod"}}}
	for _, name := range []string{"prod-db", "staging-db"} {
		status.Services = append(status.Services, api.ServiceStatus{Name: name})
		status.Pending = append(status.Pending, api.Pending{What: "relaunch " + name + "/1", Cause: fsm.Cause{Service: name}})
		status.Impaired = append(status.Impaired, api.Impairment{What: "job", Subject: name + "/report"})
		status.CodedNotes = append(status.CodedNotes,
			fsm.CodedNote{Message: "volume " + name + ".1 has no backup", Subjects: []fsm.Cause{{Volume: name + ".1"}}})
	}
	server := New(Backend{State: startTwoProjects(t), Status: fixedStatus{status: status}}, slog.New(slog.DiscardHandler)).scopedTo(stagingAdmin)
	text, _ := json.Marshal(server.backend.Status.Status(t.Context()))
	// The action also has it as its subject, and the note in both forms and as its subject.
	if strings.Contains(string(text), "prod") || strings.Count(string(text), "staging-db") != 7 {
		t.Errorf("status = %s, want the service, action, impairment and note of staging only", text)
	}

	sample := func(errors uint32) stats.Sample { return stats.Sample{Seconds: 1, Errors: errors} }
	reports := []stats.Report{{Points: []stats.Sample{sample(8)}, Services: map[string]stats.Sample{"prod-db": sample(7), "staging-db": sample(1)}}}
	if total := withOwnTotals(mergeCurrent(server.view(), reports), reports).Cluster.Traffic; total.Errors != 1 {
		t.Errorf("total = %+v, want only staging's one error", total)
	}

	logs := []api.CrashLog{{Service: "staging-db", Ended: time.UnixMilli(1), Text: "of an earlier service"}, {Service: "staging-db", Ended: time.Unix(1e9, 0)}}
	if logs = server.ownCrashLogs(logs); len(logs) != 1 || logs[0].Text != "" {
		t.Errorf("crash logs = %+v, want only that of the current service", logs)
	}
}

func TestScopedUserGetsNoBackupOfAnEarlierVolume(t *testing.T) {
	all := []api.BackupInfo{{ID: "own", Current: true}, {ID: "earlier"}}
	backups, restores := currentBackupsOnly(
		api.BackupAccess{Inventory: func(context.Context, string) ([]api.BackupInfo, string, error) {
			return slices.Clone(all), "", nil
		}},
		api.RestoreAccess{FindBackup: func(_ context.Context, _, id string) (fsm.RestoreSource, error) {
			return fsm.RestoreSource{Backup: id + "1234"}, nil
		}})
	if list, _, err := backups.Inventory(t.Context(), "data"); err != nil || len(list) != 1 {
		t.Errorf("backups = %+v, %v; want only the current one", list, err)
	}
	for id, want := range map[string]error{"own": nil, "earlier": api.ErrForbidden} {
		if _, err := restores.FindBackup(t.Context(), "data", id); !errors.Is(err, want) {
			t.Errorf("backup %s: error = %v, want %v", id, err, want)
		}
	}
}

func TestScopedUserRunsNoCommandNextToAHostPath(t *testing.T) {
	n := startTwoProjects(t)
	sv, _ := n.View().Service("staging-db")
	sv.Spec.Mounts = []appspec.Mount{{Source: "/srv", Target: "/srv"}}
	if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: sv.Spec}); err != nil {
		t.Fatal(err)
	}
	server := newTestServer(n).scopedTo(stagingAdmin)
	for _, own := range []bool{false, true} {
		if _, err := server.execInScope(t.Context(), api.ExecRequest{Service: sv.Name, Own: own}, api.ExecStreams{}); !errors.Is(err, api.ErrForbidden) {
			t.Errorf("in a new container: %t: error = %v, want it forbidden", own, err)
		}
	}
}

func TestOpenRequestLosesAProjectWithItsUser(t *testing.T) {
	n := startTwoProjects(t)
	server := newTestServer(n).scopedTo(stagingAdmin)
	before := len(server.view().Services)
	if _, err := n.ProposeHere(t.Context(), fsm.Grant{User: fsm.User{Name: "ci", Role: fsm.RoleAdmin, Key: "k2", Projects: "prod"}}); err != nil {
		t.Fatal(err)
	}
	if after := len(server.view().Services); before != 1 || after != 0 || server.scope.access().CheckProject("staging") == nil {
		t.Errorf("%d services before and %d after the change, want 1 and 0, and no project", before, after)
	}
}

// The view of such a user has a record of the parent, which a handler may take for one of their projects.
func TestNoRouteShowsTheParentToAUserOfItsPreviews(t *testing.T) {
	user := api.Identity{Name: "reviewer", Role: fsm.RoleAdmin, Projects: appspec.PreviewsPrefix + "prod"}
	n := startTwoProjects(t)
	grant := fsm.Grant{User: fsm.User{Name: user.Name, Role: user.Role, Key: "kr", Projects: user.Projects}}
	if _, err := n.ProposeHere(t.Context(), grant); err != nil {
		t.Fatal(err)
	}

	identify := WithIdentify(func(*http.Request) api.Identity { return user })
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

type fixedState struct {
	StateReader
	view *fsm.State
}

func (f fixedState) View() *fsm.State { return f.view }

// statusOfStaging returns what a user of staging sees of a status.
func statusOfStaging(t *testing.T, v *fsm.State, all api.Status) api.Status {
	backend := Backend{State: fixedState{view: v}, Status: fixedStatus{status: all}}
	return New(backend, slog.New(slog.DiscardHandler)).scopedTo(stagingAdmin).backend.Status.Status(t.Context())
}

func TestScopedUserIsWarnedOfAMissingBackupWhateverOtherProjectsHave(t *testing.T) {
	data := appspec.Volume{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}
	for name, other := range map[string]appspec.Spec{
		"no word of the note": {Name: "web"},
		"service backup":      {Name: "backup"},
		"volume data":         {Name: "web", Volumes: []appspec.Volume{data}},
	} {
		n := startTwoProjects(t)
		other.Image, other.Project, other.Private = "web", "blog", true
		if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: other.WithDefaults()}); err != nil {
			t.Fatal(err)
		}
		v := *n.View()
		v.Volumes = slices.Clone(v.Volumes)
		for i := range v.Volumes {
			v.Volumes[i].State = fsm.VolumeReady
		}
		all := api.Status{CodedNotes: plan.BackupNotes(&v, func(string) bool { return true })}
		got := statusOfStaging(t, &v, all).Notes
		if len(got) != 1 || !strings.HasPrefix(got[0], "no backup of volume staging-db: ") {
			t.Errorf("%s: notes = %q, want one that staging-db has no backup", name, got)
		}
	}
}

func TestScopedStatusGoesBySubjects(t *testing.T) {
	v := *startTwoProjects(t).View()
	restore := api.Pending{What: "restore", Cause: fsm.Cause{Volume: "staging-db"}}
	for from, want := range map[string]int{"staging-db": 1, "removed": 1, "prod-db": 0} {
		v.Restores = []fsm.VolumeRestore{{ID: 1, Phase: fsm.RestoreFrozen,
			Volumes: []fsm.RestoredVolume{{Key: "staging-db", From: fsm.RestoreSource{Key: from}}}}}
		if got := statusOfStaging(t, &v, api.Status{Pending: []api.Pending{restore}}).Pending; len(got) != want {
			t.Errorf("restore from %s: pending = %+v, want %d", from, got, want)
		}
	}

	own := []api.Impairment{{What: "volume", Subject: "staging-db.1"}, {What: "backup", Subject: "staging-db/copy"},
		{What: api.ServiceDownImpairment, Subject: "staging-db"}}
	others := []api.Impairment{{What: "volume", Subject: "prod-db"}, {What: "backup", Subject: "prod-db/copy"},
		{What: "backup", Subject: "export"}, {What: "dependency", Subject: "prod-db"}}
	got := statusOfStaging(t, &v, api.Status{Impaired: slices.Concat(own, others)}).Impaired
	if !slices.Equal(got, own) {
		t.Errorf("impaired = %+v, want %+v", got, own)
	}
}
