package api

import (
	"bytes"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// This checks every route against every kind of caller.
func TestRouteAuthorization(t *testing.T) {
	n, _ := startLeader(t)
	callers := map[string]Identity{
		"anonymous": {Key: "k"}, "node": {Name: "node n2", Node: "n2"}, "read": {Name: "ann", Role: fsm.RoleRead},
		"deploy": {Name: "bob", Role: fsm.RoleDeploy}, "admin": {Name: "eve", Role: fsm.RoleAdmin},
		"removed": {Name: "node n9", Node: "n9", Role: fsm.RoleAdmin, Refused: fmt.Errorf("%w: node n9", ErrRemoved)},
	}
	identify := func(r *http.Request) Identity { return callers[r.Header.Get("Who")] }
	server := newTestServer(n, WithIdentify(identify), withVolumePeer(idleVolumePeer{}))
	server.backend.Upgrader = fixedLevel{n}
	h, covered := server.routes(), map[string]bool{}
	const (
		all     = "anonymous node read deploy admin removed"
		anyRole = "node read deploy admin"
		deploy  = "deploy admin"
		admin   = "admin"
		nodes   = "node"
	)
	page, err := os.ReadFile("../../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	toDocumentedRoute := strings.NewReplacer("services/none", "services/NAME", "nodes/n1", "nodes/ID", "nodes/n7", "nodes/ID", "votes/n7", "votes/ID", "people/bob", "people/NAME", "registries/a.example", "registries/HOST", "volumes/data", "volumes/NAME")
	for route, allowedCallers := range map[string]string{
		"GET /-/healthy": all, "GET /-/ready": all, "POST /v1/admit": all,
		"GET /v1/ps": anyRole, "GET /v1/nodes": anyRole, "GET /v1/status": anyRole, "GET /v1/events": anyRole, "GET /v1/logs": anyRole, "GET /v1/last-words": anyRole, "GET /v1/node/report": anyRole,
		"GET /v1/services/none/revisions": anyRole, "GET /v1/recover": anyRole, "GET /v1/trust": anyRole,
		"GET /v1/stats": anyRole, "GET /v1/stats/history": anyRole, "GET /v1/stats/period": anyRole, "POST /v1/node/stats": nodes,
		"GET /v1/owners": deploy, "POST /v1/plan": deploy, "POST /v1/check": deploy, "POST /v1/services": deploy, "DELETE /v1/services/none": deploy, "POST /v1/services/none/scale": deploy,
		"GET /v1/overview": anyRole, "GET /v1/services/none/rollback": deploy,
		"GET /v1/env": anyRole, "POST /v1/env": deploy,
		"POST /v1/projects/NAME/env": deploy, "POST /v1/projects/NAME/env/rollback": deploy,
		"POST /v1/projects/NAME/env/restore": admin, "DELETE /v1/projects/NAME/env": admin,
		"POST /v1/services/none/rollback": deploy, "POST /v1/services/none/restart": deploy,
		"GET /v1/jobs": anyRole, "POST /v1/services/none/jobs/JOB/runs": deploy, "GET /v1/services/none/jobs/JOB/runs/ID/logs": anyRole,
		"POST /v1/init": admin, "POST /v1/join": admin, "POST /v1/leave": admin, "POST /v1/nodes/n1/drain": admin, "POST /v1/nodes/n1/undrain": admin,
		"GET /v1/reboot": admin, "POST /v1/reboot": admin, "POST /v1/reboot/cancel": admin,
		"DELETE /v1/nodes/n7": admin, "GET /v1/snapshot": admin, "POST /v1/recover": admin, "GET /v1/token": admin, "POST /v1/token": admin,
		"POST /v1/people": admin, "DELETE /v1/people/bob": admin, "POST /v1/ca/rotate": admin, "POST /v1/gossip/rotate": admin,
		"POST /v1/transfer": "node admin", "POST /v1/chaos": "node admin",
		"GET /v1/images": anyRole, "GET /v1/registries": anyRole, "POST /v1/images/offer": deploy, "PUT /v1/images/layer?from=0&size=1": deploy, "POST /v1/images": deploy, "POST /v1/images/prune": deploy,
		"GET /v1/notify": admin, "POST /v1/notify": admin, "DELETE /v1/notify/NAME": admin, "POST /v1/notify/NAME/test": admin, "GET /v1/node/problems": nodes,
		"POST /v1/wireguard": admin, "GET /v1/public-api": anyRole, "POST /v1/public-api": admin,
		"GET /v1/projects": anyRole, "POST /v1/projects": deploy, "POST /v1/projects/NAME": deploy, "DELETE /v1/projects/NAME": deploy,
		"GET /v1/projects/NAME/images": deploy,
		"POST /v1/projects/NAME/lock":  deploy, "DELETE /v1/projects/NAME/lock": deploy,
		"GET /v1/projects/NAME/deployments": anyRole, "GET /v1/projects/NAME/checkpoints/ID": anyRole,
		"POST /v1/projects/NAME/deadline":    deploy,
		"POST /v1/projects/NAME/checkpoints": deploy, "POST /v1/projects/NAME/rollback": deploy,
		"POST /v1/projects/NAME/data-rollback": admin,
		"POST /v1/projects/NAME/isolate":       deploy, "POST /v1/projects/NAME/names": deploy,
		"GET /v1/previews": anyRole, "POST /v1/projects/NAME/previews/PREVIEW": deploy, "DELETE /v1/projects/NAME/previews/PREVIEW": deploy,
		"POST /v1/projects/NAME/rehearsals/REHEARSAL": deploy, "POST /v1/projects/NAME/rehearsed-services": deploy,
		"POST /v1/projects/NAME/opened-backups/COPY": admin, "POST /v1/projects/NAME/opened-backups/COPY/keep": admin,
		"GET /v1/projects/NAME/isolate": deploy, "GET /v1/calls": anyRole, "GET /v1/node/calls": nodes,
		"GET /v1/audit": admin, "GET /v1/node/audit": nodes, "GET /v1/services/none/forward": deploy,
		"GET /v1/logs/search": anyRole, "GET /v1/requests": anyRole, "GET /v1/node/logs": nodes,
		"GET /v1/clients": anyRole, "POST /v1/node/clients": nodes,
		"GET /v1/dns": admin, "POST /v1/dns": admin, "DELETE /v1/dns": admin, "POST /v1/nodes/n1/addresses": admin, "GET /v1/node/addresses": nodes,
		"POST /v1/registries": deploy, "DELETE /v1/registries/a.example": deploy,
		"POST /v1/services/none/stop": deploy, "POST /v1/services/none/start": deploy, "GET /v1/volumes": anyRole, "POST /v1/volumes/data/move": deploy, "GET /v1/volumes/data/export": deploy,
		"POST /v1/volumes/data/verify": deploy, "GET /v1/volumes/data/verify": anyRole,
		"POST /v1/volumes/data/accept":  admin,
		"POST /v1/volumes/data/abandon": admin, "DELETE /v1/volumes/data": admin, "POST /v1/volumes/data/import": admin, "POST /v1/volumes/data/expect": admin,
		"POST /v1/backup/init": admin, "POST /v1/backup/confirm-password": admin, "GET /v1/backup": anyRole, "GET /v1/volumes/data/backups": anyRole,
		"GET /v1/backup/projects": anyRole,
		"POST /v1/backup/restore": admin, "POST /v1/backup/export": deploy, "GET /v1/backup/export": anyRole,
		"POST /v1/node/backup-prepare": nodes, "POST /v1/node/backup-check": nodes,
		"GET /v1/restores": anyRole, "POST /v1/volumes/data/restore": admin, "DELETE /v1/volumes/data/restore": admin, "GET /v1/volumes/data/dump": admin,
		"GET /v1/node/standby-archive": nodes, "GET /v1/volumes/data/files": admin,
		"POST /v1/node/disk/space": nodes, "POST /v1/projects/NAME/data": deploy, "GET /v1/projects/NAME/data": anyRole,
		"POST /v1/node/disk/sizes": nodes, "GET /v1/node/disk/export": nodes, "PUT /v1/node/disk/staged": nodes, "DELETE /v1/node/disk/staged": nodes,
		"PUT /v1/bundles/DIGEST": deploy, "POST /v1/bundles/DIGEST": deploy, "GET /v1/node/bundles/DIGEST": nodes, "POST /v1/node/bundles/DIGEST": nodes,
		"GET /v1/exec": "node deploy admin", "GET /v1/run": "node deploy admin", "GET /v1/services/none": deploy,
		"POST /v1/nodes/n1/open-ports": "node admin",
		"GET /v1/images/platform":      deploy, "POST /v1/nodes/n1/labels": admin, "POST /v1/upgrade": admin,
		"POST /v1/volumes/data/backup": deploy, "GET /v1/volumes/data/backup": anyRole,
		"GET /v1/node/volume-nonce": nodes, "GET /v1/node/volume-copy": nodes,
		"GET /v1/certificates": anyRole, "POST /v1/certificates": deploy, "DELETE /v1/certificates": deploy,
		"POST /v1/certificates/order": deploy, "POST /v1/acme": admin, "DELETE /v1/acme": admin,
		"GET /v1/allowed-mounts?local=x": "node deploy admin",
		"POST /v1/node/image/check":      nodes,
		"GET /v1/node/container-port":    nodes, "GET /v1/node/image": nodes, "GET /v1/node/image/archive": nodes, "POST /v1/node/machine": nodes,
		"POST /v1/node/locate": nodes,

		"POST /v1/propose": nodes, "POST /v1/node/probe": nodes, "POST /v1/suspect": nodes, "GET /v1/node/table": nodes, "POST /v1/node/follow": nodes, "DELETE /v1/node/votes/n7": nodes,
	} {
		method, path, _ := strings.Cut(route, " ")
		if pattern, _, _ := strings.Cut(toDocumentedRoute.Replace(route), "?"); !strings.Contains(string(page), "`"+pattern+"`") {
			t.Errorf("docs/api.md does not have `%s`", pattern)
		}
		for caller := range callers {
			ctx, cancel := context.WithCancel(t.Context())
			r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader("?")) // an invalid body, refused after authorization
			r.Header.Set("Who", caller)
			w := httptest.NewRecorder()
			cancel() // do not wait for a leader
			h.ServeHTTP(w, r)
			covered[r.Pattern] = true
			allowed := strings.Contains(" "+allowedCallers+" ", " "+caller+" ")
			if (w.Code != http.StatusForbidden) != allowed {
				t.Errorf("%s by %s: %d %s", route, caller, w.Code, w.Body)
			}
			if !allowed && (caller == "removed") != strings.Contains(w.Body.String(), `"removed"`) {
				t.Errorf("%s by %s: %s", route, caller, w.Body)
			}
		}
	}
	for _, route := range server.routeTable() {
		if !covered[route.pattern] {
			t.Errorf("%s is missing from this test", route.pattern)
		}
	}
}

// fixedLevel keeps a request to finish the upgrade from changing what the other routes do.
type fixedLevel struct{ Upgrader }

func (fixedLevel) FinishUpgrade(context.Context, string) (Upgrade, error) { return Upgrade{}, nil }

type idleVolumePeer struct{}

type sendCopy = func(context.Context, io.ReadWriteCloser)

func (idleVolumePeer) ReadNonce(string) (string, error) { return "", ErrNotMember }
func (idleVolumePeer) OpenCopy(context.Context, string, CopyRequest) (sendCopy, error) {
	return nil, ErrNotMember
}

func TestAnonymousBodyIsLimited(t *testing.T) {
	n, _ := startLeader(t)
	h := newTestServer(n, WithIdentify(func(*http.Request) Identity { return Identity{Key: "k"} })).routes()
	for size, want := range map[int]int{100: http.StatusConflict, maxAdmitBody + 1: http.StatusRequestEntityTooLarge} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/admit", strings.NewReader(`{"protocol":1}`+strings.Repeat(" ", size-14))))
		if w.Code != want {
			t.Errorf("%d bytes: %d %s", size, w.Code, w.Body)
		}
	}
}

// Each attempt that is let through is counted once, with its result.
func TestRateLimitedJoinIsRefusedBeforeReading(t *testing.T) {
	n, _ := startLeader(t)
	h := newTestServer(n).routes()
	post := func(body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/admit", strings.NewReader(body)))
		return w
	}
	if w := post(`{"protocol":1}`); w.Code != http.StatusConflict || len(n.joinResults) != 1 || !errors.Is(n.joinResults[0], ErrNotMember) {
		t.Errorf("%d %s, %v", w.Code, w.Body, n.joinResults)
	}
	if w := post("{"); w.Code != http.StatusBadRequest || len(n.joinResults) != 2 || !errors.Is(n.joinResults[1], ErrBadRequest) {
		t.Errorf("%d %s, %v", w.Code, w.Body, n.joinResults)
	}
	n.rateLimited = true
	began := time.Now()
	if w := post("{"); time.Since(began) < rateLimitDelay || w.Code != http.StatusTooManyRequests || !strings.Contains(w.Body.String(), "wait 7s") || len(n.joinResults) != 2 {
		t.Errorf("%d %s, %v", w.Code, w.Body, n.joinResults)
	}
}

// Any anonymous request is refused in the standard error format.
func FuzzJoinBody(f *testing.F) {
	f.Add([]byte(`{"node":{"id":"n2","raft_addr":"10.0.0.2:7481"},"secret":"AAAA","request":"AAAA","now":1,"protocol":1}`))
	f.Add([]byte(`{"protocol":1e99}`))
	n := &fakeNode{Store: fsm.NewStore()}
	h := newTestServer(n).routes()
	f.Fuzz(func(t *testing.T, body []byte) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/admit", bytes.NewReader(body)))
		n.joinResults = nil
		if w.Code < 400 || w.Code >= 500 || !strings.HasPrefix(w.Body.String(), `{"error":{"code":`) {
			t.Errorf("%q: %d %s", body, w.Code, w.Body)
		}
	})
}

// A node may report on itself and forward the requests of authorized users. Everything else is
// reserved for the leader.
func TestProposalAuthorization(t *testing.T) {
	n, _ := startLeader(t)
	for _, p := range []fsm.User{{Name: "ada", Role: fsm.RoleAdmin, Key: "ka"}, {Name: "dan", Role: fsm.RoleDeploy, Key: "kd"}} {
		if _, err := n.ProposeHere(t.Context(), fsm.Grant{User: p}); err != nil {
			t.Fatal(err)
		}
	}
	v := n.View()
	caller := Identity{Name: "node n2", Node: "n2", Key: "k2"}
	grant := func(by string) fsm.Command {
		return fsm.Grant{User: fsm.User{Name: "eve", Role: fsm.RoleAdmin, By: by}}
	}
	for name, x := range map[string]struct {
		c   fsm.Command
		may bool
	}{
		"its row":                     {fsm.Observe{Node: "n2"}, true},
		"another's row":               {fsm.Observe{Node: "n1"}, false},
		"its turns":                   {fsm.TakeTurns{Node: "n2"}, true},
		"another's turns":             {fsm.TakeTurns{Node: "n1"}, false},
		"its batch of turns":          {fsm.TakeTurnBatch{Node: "n2"}, true},
		"another's batch of turns":    {fsm.TakeTurnBatch{Node: "n1"}, false},
		"turns without a node":        {fsm.TakeTurns{}, false},
		"its record":                  {fsm.PutNode{Node: fsm.Node{ID: "n2", Key: "k2"}}, true},
		"its record with another key": {fsm.PutNode{Node: fsm.Node{ID: "n2", Key: "k9"}}, false},
		"another's record":            {fsm.PutNode{Node: fsm.Node{ID: "n1", Key: "k2"}}, false},
		"a joiner":                    {fsm.Admit{}, true},
		"that it leaves":              {fsm.SetNodeStatus{ID: "n2", Status: fsm.NodeDraining, By: "root on n2"}, true},
		"that another leaves":         {fsm.SetNodeStatus{ID: "n1", Status: fsm.NodeDraining, By: "root on n2"}, false},
		"that another is dead":        {fsm.SetNodeStatus{ID: "n1", Status: fsm.NodeDead, By: "root on n2"}, false},
		"that it is alive":            {fsm.SetNodeStatus{ID: "n2", Status: fsm.NodeAlive, By: "root on n2"}, false},
		"a removal":                   {fsm.SetNodeStatus{ID: "n1", Status: fsm.NodeLeft, Revoke: true, By: "ada"}, true},
		"a grant by its root":         {grant("root on n2"), true},
		"a grant by an admin":         {grant("ada"), true},
		"a grant without an author":   {grant(""), false},
		"by another's root":           {grant("root on n1"), false},
		"by an unknown user":          {grant("eve"), false},
		"by a deployer":               {grant("dan"), false},
		"a deployment":                {fsm.ManualScale{Service: "acts", By: "dan"}, true},
		"a move by a deployer":        {fsm.MoveVolume{Key: "data", By: "dan"}, true},
		"abandoning by a deployer":    {fsm.MoveVolume{Key: "data", Abandon: true, By: "dan"}, false},
		"abandoning by an admin":      {fsm.MoveVolume{Key: "data", Abandon: true, By: "ada"}, true},
		"an import by a deployer":     {fsm.ImportVolume{Key: "data", By: "dan"}, false},
		"a checkpoint by a deployer":  {fsm.BeginCheckpoint{By: "dan"}, true},
		"its stored checkpoint":       {fsm.ReportCheckpoint{Node: "n2"}, true},
		"another's stored checkpoint": {fsm.ReportCheckpoint{Node: "n1"}, false},
		"a rollback by a deployer":    {fsm.RollBackProject{By: "dan"}, true},
		"with data by a deployer":     {fsm.BeginDataRollback{By: "dan"}, false},
		"with data by an admin":       {fsm.BeginDataRollback{By: "ada"}, true},
		"a phase of a rollback":       {fsm.AdvanceDataRollback{}, false},
		"a start within a rollback":   {fsm.StopService{Rollback: 7, By: "ada"}, false},
		"a restore within a rollback": {fsm.BeginRestore{Rollback: 7, By: "ada"}, false},
		"a placement":                 {fsm.Place{Service: "acts", Node: "n2"}, false},
		"a health result":             {fsm.SetStatus{}, false},
		"a stop":                      {fsm.Stop{}, false},
		"another cluster":             {fsm.InitCluster{By: "root on n2"}, false},
		"a CA":                        {fsm.AddAuthority{By: "ada"}, true},
		"setting the signing CA":      {fsm.SetSigner{}, false},
		"dropping a CA":               {fsm.DropAuthority{}, false},
		"other gossip keys":           {fsm.SetGossipKeys{Keys: []fsm.GossipKey{{ID: "mine"}}, By: "ada"}, false},
	} {
		if err := authorizeProposal(caller, v, x.c); (err == nil) != x.may || err != nil && !errors.Is(err, ErrForbidden) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The route enforces it too.
	h := newTestServer(n, WithIdentify(func(*http.Request) Identity { return caller })).routes()
	data, err := fsm.Encode(0, grant("root on n1"))
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	if h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/propose", bytes.NewReader(data))); w.Code != http.StatusForbidden {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestRevocationListsUnconfirmedNodes(t *testing.T) {
	n, c := startLeader(t)
	if _, err := n.ProposeHere(t.Context(), fsm.PutNode{Node: fsm.Node{ID: "n8", RaftAddr: "10.0.0.8:1", APIAddr: "10.0.0.8:2"}}); err != nil {
		t.Fatal(err)
	}
	if o, err := c.RemoveNode(t.Context(), "n8", false); err != nil || len(o.Unconfirmed) != 1 || o.Unconfirmed[0] != "n7" {
		t.Errorf("result = %+v, %v; want n7 unconfirmed", o, err)
	}
	if _, err := c.Revoke(t.Context(), "nobody"); !errors.Is(err, fsm.ErrNoSuchUser) {
		t.Error(err)
	}
}

// The message names the missing role, and how to get it.
func TestRefusalNamesTheRole(t *testing.T) {
	n, _ := startLeader(t)
	identify := func(*http.Request) Identity { return Identity{Name: "ann", Role: fsm.RoleRead} }
	w := httptest.NewRecorder()
	newTestServer(n, WithIdentify(identify)).routes().ServeHTTP(w, httptest.NewRequest("DELETE", "/v1/services/acts", nil))
	for _, want := range []string{"ann has the role read, but this requires deploy", "orchctl grant ann --role deploy"} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("no %q in %s", want, w.Body)
		}
	}
}

func (*fakeNode) Recovery(context.Context) (Recovery, error) { return Recovery{}, ErrNotMember }
func (*fakeNode) Recover(context.Context, RecoverRequest, string) (Recovery, error) {
	return Recovery{}, ErrNotMember
}
func (*fakeNode) Follow(context.Context, FollowRequest) error { return ErrNotMember }

// fakeNode has no keys, so most authentication requests fail.
func (*fakeNode) Admit(context.Context, AdmitRequest, string) (Admitted, error) {
	return Admitted{}, ErrNotMember
}
func (*fakeNode) Trust(context.Context) (Trust, error)         { return Trust{}, ErrNotMember }
func (*fakeNode) JoinToken(context.Context) (JoinToken, error) { return JoinToken{}, ErrNotMember }
func (*fakeNode) NewJoinToken(context.Context, TokenRequest, string) (JoinToken, error) {
	return JoinToken{}, ErrNotMember
}
func (*fakeNode) Grant(context.Context, GrantRequest, string) (Granted, error) {
	return Granted{}, ErrNotMember
}
func (n *fakeNode) BeginAttempt(string) (func(error), error) {
	if n.rateLimited {
		return nil, fmt.Errorf("%w: wait 7s", ErrTooMany)
	}
	return func(err error) { n.joinResults = append(n.joinResults, err) }, nil
}
func (*fakeNode) Unconfirmed(context.Context) []string         { return []string{"n7"} }
func (*fakeNode) Revoke(context.Context, string, string) error { return fsm.ErrNoSuchUser }
func (*fakeNode) RotateGossip(context.Context, string) error   { return ErrNotMember }
func (*fakeNode) RotateCA(context.Context, string, crypto.PublicKey) (Rotated, error) {
	return Rotated{}, ErrNotMember
}
func (*fakeNode) Seal(s appspec.Spec) (appspec.Spec, error) { return s, nil }
func (*fakeNode) RemoveVoter(context.Context, string) error { return ErrNoLeader }

// A page that uses DNS rebinding cannot read anything.
func TestRequireDirectHost(t *testing.T) {
	h := RequireDirectHost(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {}))
	for host, want := range map[string]int{
		"127.0.0.1:7483": 200, "[::1]:7483": 200, "localhost:7483": 200, "localhost": 200, "[::1]": 200,
		"evil.example:7483": 403, "localhost.evil.example": 403, "127.0.0.1.evil.example:80": 403, "": 200, // browsers always send a Host
	} {
		r := httptest.NewRequest("GET", "/", nil)
		r.Host = host
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != want {
			t.Errorf("%q: %d, want %d", host, w.Code, want)
		}
	}
}
