package routing

import (
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"strings"
	"testing"

	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

func servicesWithSecrets(r *routingSecrets, clusterKey []byte, specs ...appspec.Spec) []proxy.Service {
	v := &fsm.State{}
	for _, s := range specs {
		v.Services = append(v.Services, fsm.Service{Name: s.Name, Spec: s})
	}
	t := Table(v, "n1", NewLocalRestarts(func() {}))
	r.addTo(&t, v, clusterKey)
	return t.Services
}

func TestHashesThatCannotBeUnsealedKeepTheServiceClosed(t *testing.T) {
	var log strings.Builder
	key, r := pki.NewSealKey(), &routingSecrets{log: slog.New(slog.NewTextHandler(&log, nil))}
	for i, c := range []struct {
		nodeKey    []byte
		hash, want string
	}{{nil, "one", invalidHash}, {nil, "one", invalidHash}, {key, "one", "one"}, {key, "two", "two"}, {pki.NewSealKey(), "two", invalidHash}} {
		sealed, err := pki.SealEnv(key, "web", "basic_auth=bob", c.hash) // stored values depend on this name
		if err != nil {
			t.Fatal(err)
		}
		got := servicesWithSecrets(r, c.nodeKey, appspec.Spec{Name: "web",
			BasicAuth: map[string]string{"bob": sealed}})[0]
		if !maps.Equal(got.BasicAuth, map[string]string{"bob": c.want}) || got.StickyKeys != nil {
			t.Errorf("table %d: users = %q, sticky keys = %x; want bob with %q and no keys", i, got.BasicAuth, got.StickyKeys, c.want)
		}
	}
	if n := strings.Count(log.String(), "\n"); n != 2 {
		t.Errorf("%d lines were logged, want one for each wrong key:\n%s", n, &log)
	}
}

func TestStickyKeysDependOnlyOnClusterAndService(t *testing.T) {
	keysOf := func(clusterKey []byte, service, image string) [][]byte {
		return servicesWithSecrets(&routingSecrets{}, clusterKey, appspec.Spec{Name: service, Image: image, Sticky: true})[0].StickyKeys
	}
	key := pki.NewSealKey()
	first := keysOf(key, "a", "a:1")
	if got := keysOf(key, "a", "a:2"); len(got) != 1 || !reflect.DeepEqual(got, first) {
		t.Errorf("keys after an update = %x, want %x", got, first)
	}
	if reflect.DeepEqual(keysOf(key, "b", "a:1"), first) || reflect.DeepEqual(keysOf(pki.NewSealKey(), "a", "a:1"), first) {
		t.Error("another service or cluster has the same key")
	}
	if got := keysOf(nil, "a", "a:1"); got != nil {
		t.Errorf("keys without a cluster key = %x, want none", got)
	}
}

func TestPreviewCannotWeakenItsParentsAccessRules(t *testing.T) {
	key, r := pki.NewSealKey(), &routingSecrets{}
	parents, _ := pki.SealEnv(key, "previews:shop", "basic_auth=team", "team's")
	own, _ := pki.SealEnv(key, "web", "basic_auth=own", "own")
	for _, c := range []struct{ allow, users, want string }{
		{"", "team", "[10.0.0.0/16] map[team:team's]"},
		{"0.0.0.0/0", "team", "[invalid Prefix 10.0.0.0/16] map[team:team's]"},
		{"10.0.0.7 192.0.2.7", "", "[invalid Prefix 10.0.0.7/32] map[own:own]"},
		{"192.0.2.7", "team", "[invalid Prefix] map[team:team's]"},
	} {
		rules := fsm.PreviewSettings{Allow: []string{"10.0.0.0/16"}}
		if c.users != "" {
			rules.BasicAuth = map[string]string{c.users: parents}
		}
		spec := appspec.Spec{Name: "web", Project: "shop-a", Allow: strings.Fields(c.allow), BasicAuth: map[string]string{"own": own}}
		v := &fsm.State{Services: []fsm.Service{{Name: "web", Spec: spec}},
			Projects: []fsm.Project{{Name: "shop", Settings: fsm.ProjectSettings{Previews: rules}}, {Name: "shop-a", Preview: fsm.Preview{Parent: "shop"}}}}
		table := Table(v, "n1", NewLocalRestarts(func() {}))
		r.addTo(&table, v, key)
		if got := fmt.Sprint(table.Services[0].Allow, table.Services[0].BasicAuth); got != c.want {
			t.Errorf("with allow %q: rules = %s, want %s", c.allow, got, c.want)
		}
	}
}

func TestLoginKeyFollowsThePasswordForPreviews(t *testing.T) {
	keysOf := func(r *routingSecrets, clusterKey []byte, hash string) (keys []string) {
		sealed, _ := pki.SealEnv(clusterKey, "previews:shop", "basic_auth=team", hash)
		own, _ := pki.SealEnv(clusterKey, "parent", "basic_auth=team", hash)
		rules := fsm.PreviewSettings{BasicAuth: map[string]string{"team": sealed}}
		v := &fsm.State{Projects: []fsm.Project{{Name: "shop", Settings: fsm.ProjectSettings{Previews: rules}},
			{Name: "shop-a", Preview: fsm.Preview{Parent: "shop"}}}}
		for _, s := range []appspec.Spec{{Name: "api", Project: "shop-a"}, {Name: "web", Project: "shop-a"},
			{Name: "parent", Project: "shop", BasicAuth: map[string]string{"team": own}}} {
			v.Services = append(v.Services, fsm.Service{Name: s.Name, Spec: s})
		}
		table := Table(v, "n1", NewLocalRestarts(func() {}))
		r.addTo(&table, v, clusterKey)
		for _, s := range table.Services {
			keys = append(keys, string(s.LoginKey))
		}
		return keys
	}
	key, r := pki.NewSealKey(), &routingSecrets{}
	first := keysOf(r, key, "one")
	if first[0] == "" || first[1] != first[0] || first[2] != "" {
		t.Fatalf("keys = %x, want one for the preview's services and none for the parent's", first)
	}
	if got := keysOf(&routingSecrets{}, key, "one"); got[0] != first[0] {
		t.Errorf("another node has the key %x, want %x", got[0], first[0])
	}
	if keysOf(r, key, "two")[0] == first[0] || keysOf(r, pki.NewSealKey(), "one")[0] == first[0] {
		t.Error("another password or cluster has the same key")
	}
}
