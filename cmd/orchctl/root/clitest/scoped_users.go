package clitest

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/fsm"
	"orch/fsm/appspec"
)

// ServeScopedUser adds the isolated project staging, and makes orchctl an admin who is scoped to it.
func ServeScopedUser(t *testing.T, c *VolumeCluster, configure func(*server.Backend)) *api.Client {
	t.Helper()
	c.Commit(fsm.PutProject{Name: "staging", Isolated: true, Settings: fsm.ProjectSettings{Hosts: []string{"*.staging.test"}, Ports: []int{6000, 6001}}})
	c.Commit(fsm.Grant{User: fsm.User{Name: "ci", Role: fsm.RoleAdmin, Key: "k", Projects: "staging"}})
	socket, err := net.Listen("unix", "ci.sock")
	if err != nil {
		t.Fatal(err)
	}
	peers := map[string]*api.Client{"n2": api.NewClient("./n2.sock", nil), "n3": api.NewClient("./n3.sock", nil), "ci": api.NewClient("./ci.sock", nil)}
	backend := c.Backend()
	backend.Volumes = new(c.Access("n1", peers))
	configure(&backend)
	srv := server.New(backend, slog.New(slog.DiscardHandler), server.WithIdentify(func(*http.Request) api.Identity {
		return api.Identity{Name: "ci", Role: fsm.RoleAdmin, Projects: "staging"}
	}))
	var running sync.WaitGroup
	running.Go(func() { srv.Run(t.Context(), socket) })
	t.Cleanup(func() {
		running.Wait()
		for _, peer := range peers {
			peer.Close()
		}
	})
	t.Setenv("ORCH_ADDR", "./ci.sock")
	return peers["ci"]
}

// productionTraces are in what the cluster of ServeProduction returns about its services: their image,
// variable, log line, output of exec, and a file of the volume.
var productionTraces = []string{"img:1", "web:1", "hunter2", "| tail", "false 0x0", "origin", "service-added"}

// ServeProduction returns a check that nothing outside the project staging has changed, or is in a text.
func ServeProduction(t *testing.T) (check func(t *testing.T, what, output string)) {
	c := ServeShop(t)
	db, _ := c.View().Service("db")
	db.Spec.Env, db.Spec.Jobs = map[string]string{"PASSWORD": "hunter2"}, map[string]appspec.Job{"report": {Schedule: "0 0 * * *", Command: []string{"hunter2"}}}
	c.Commit(fsm.PutService{Spec: db.Spec}, fsm.KeepImage{Key: "1:ab", Name: "img:1"})
	ServeScopedUser(t, c, func(*server.Backend) {})
	production := func() string {
		c.SyncNodes()
		v := *c.View()
		v.Applied, v.Changed, v.Stamp = 0, 0, 0
		v.Projects = slices.Clone(v.Projects)
		v.Projects[len(v.Projects)-1].Names = nil // staging may record the names of a file
		text, _ := json.Marshal(v)
		return string(text)
	}
	before := production()
	return func(t *testing.T, what, output string) {
		t.Helper()
		for _, trace := range productionTraces {
			if strings.Contains(output, trace) {
				t.Errorf("%s returned %q:\n%s", what, trace, output)
			}
		}
		if now := production(); now != before {
			t.Errorf("%s changed the state from\n%s\nto\n%s", what, before, now)
			before = now
		}
	}
}

// fakeContent is a node's engine and bundle store. The engine has production's build, and every bundle exists.
type fakeContent struct {
	server.ImageResolver
	server.ImageSource
	server.ImageReceiver
	api.BundleStore
}

func (fakeContent) Image(_ context.Context, spec appspec.Spec, digest string) (api.ResolvedImage, error) {
	switch {
	case digest != "":
		return api.ResolvedImage{Image: fsm.Image{Digest: digest}}, nil
	case spec.Image == "built":
		return api.ResolvedImage{Image: fsm.Image{ID: "sha256:built", Fingerprint: "1:built"}}, nil
	case spec.Image == "missing":
		return api.ResolvedImage{Missing: true, Note: "no node has it"}, nil
	}
	return api.ResolvedImage{Image: fsm.Image{Digest: "sha256:public"}}, nil
}

func (fakeContent) InspectImage(context.Context, string) (api.ImageDetails, error) {
	return api.ImageDetails{Layers: []string{"layer"}}, nil
}
func (fakeContent) PushImage(context.Context, api.ImageOffer) error         { return nil }
func (fakeContent) PutBundle(string, io.Reader) error                       { return nil }
func (fakeContent) FetchBundle(context.Context, string, bool) (bool, error) { return true, nil }

var ProductionBundle = appspec.Bundle{Target: "/etc/app", Digest: "sha256:" + strings.Repeat("ab", 32)}

// ServeStaging returns a client that is scoped to staging, next to a production with a bit of everything.
func ServeStaging(t *testing.T) (*VolumeCluster, *api.Client) {
	c := ServeShop(t)
	c.Key = make([]byte, 32)
	spec := appspec.Spec{Name: "prod-site", Project: "shop", Image: "built", Hosts: []string{"taken.staging.test"},
		Ports: []appspec.PublishedPort{{Public: 6001, Container: 1}}, Bundles: []appspec.Bundle{ProductionBundle}}
	c.Commit(fsm.PutService{Spec: spec.WithDefaults(), ImageID: "sha256:built", Fingerprint: "1:built"},
		fsm.KeepImage{Key: "1:0123456789abcdefff", Name: "pushed"},
		fsm.PutService{Spec: appspec.Spec{Name: "staging-old", Project: "shop", Image: "img:1", Private: true}.WithDefaults()})
	c.WriteFile("n1", "staging-orphan", "secret", "of a removed service")
	c.SyncNodes()
	return c, ServeScopedUser(t, c, func(b *server.Backend) {
		b.ImageResolver = fakeContent{}
		b.ImageSource = fakeContent{}
		b.ImageReceiver = fakeContent{}
		b.Bundles = fakeContent{}
	})
}
