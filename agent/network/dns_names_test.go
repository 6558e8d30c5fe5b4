package network

import (
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"orch/agent/network/discovery"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// twoProjectState returns a node that runs the projects blog and shop, after further commands.
func twoProjectState(t *testing.T, commands ...fsm.Command) *fsm.State {
	v := &fsm.State{}
	apply := func(c fsm.Command) {
		var err error
		if v, _, err = fsm.Apply(v, v.Applied+1, 1, v.Stamp+1, c); err != nil {
			t.Fatal(err)
		}
	}
	apply(fsm.InitCluster{ClusterID: "c", Level: fsm.NewestLevel})
	apply(fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}})
	for _, s := range []appspec.Spec{
		{Name: "cache", Project: "blog"},
		{Name: "mysql", Project: "blog", Aliases: []string{"my_db"}},
		{Name: "client", Project: "shop", DefaultsLevel: appspec.ComposeLevel},
		{Name: "redis", Project: "shop", Hostname: "redis", Aliases: []string{"cache", "kv.example.com"}},
	} {
		s.Private = true
		apply(fsm.PutService{Spec: s})
	}
	apply(fsm.Place{Service: "client", Number: 1, Node: "n1", Port: 8000})
	apply(fsm.Observe{Service: "client", Number: 1, Node: "n1", Generation: 1, Phase: fsm.Running, LocalAddr: "172.17.0.20:80"})
	for _, c := range commands {
		apply(c)
	}
	return v
}

// twoProjectNames returns the names on the node of twoProjectState.
func twoProjectNames(t *testing.T, commands ...fsm.Command) nodeNames {
	testutil.SlowTier(t)
	if os.Geteuid() != 0 {
		testutil.Missing(t, "adding service addresses requires root")
	}
	v := twoProjectState(t, commands...)
	dataDir := t.TempDir()
	t.Cleanup(func() { discovery.Remove(dataDir) }) // the route would keep the block from other tests
	d := discovery.Open(discovery.Config{Dir: dataDir, Logger: slog.New(slog.DiscardHandler),
		Services: func() []discovery.Service { return discoveryServices(v) }})
	t.Cleanup(d.Close)
	if reason, _ := d.State(); reason != "" {
		t.Fatal(reason)
	}
	return nodeNames{d, v, "n1"}
}

func TestNamesDependOnTheProject(t *testing.T) {
	names := twoProjectNames(t)
	address := func(service string) netip.Addr { a, _ := names.discovery.Find(service); return a }
	resolver := func(service string) netip.Addr { sv, _ := names.view.Service(service); return names.resolver(sv.Spec) }
	shared, known, unknown := names.discovery.DNSAddress(), netip.MustParseAddr("172.17.0.20"), netip.MustParseAddr("172.17.0.2")
	for _, c := range []struct {
		server, client netip.Addr
		name           string
		want           netip.Addr
	}{
		{resolver("client"), unknown, "cache", address("redis")},
		{resolver("client"), unknown, "kv.example.com", address("redis")},
		{resolver("client"), unknown, "my_db", address("mysql")},
		{resolver("mysql"), unknown, "cache", address("cache")},
		{resolver("mysql"), unknown, "kv.example.com", netip.Addr{}},
		{resolver("mysql"), unknown, "my_db", address("mysql")},
		{resolver("redis"), unknown, "cache", unknown},
		{shared, known, "cache", address("redis")},
		{shared, unknown, "cache", address("cache")},
		{shared, unknown, "kv.example.com", netip.Addr{}},
	} {
		if got, _, _ := names.resolveIn(fsm.Caller{}, c.server, c.client, c.name); got != c.want {
			t.Errorf("%s for %s at %s = %s, want %s", c.name, c.client, c.server, got, c.want)
		}
	}
}

func TestHostsEntriesDependOnTheProject(t *testing.T) {
	names := twoProjectNames(t)
	for service, want := range map[string]string{
		"client": "cache client kv.example.com redis",
		"redis":  "client mysql",
		"mysql":  "cache client my_db mysql redis",
	} {
		sv, _ := names.view.Service(service)
		var got []string
		for _, entry := range names.hosts(sv.Spec) {
			name, addr, _ := strings.Cut(entry, ":")
			if strings.HasSuffix(name, "."+discovery.Zone) {
				continue
			}
			got = append(got, name)
			if byDNS, _, _ := names.resolveIn(fsm.Caller{}, names.resolver(sv.Spec), netip.Addr{}, name); byDNS.String() != addr {
				t.Errorf("%s: %s is %s in /etc/hosts, and %s by DNS", service, name, addr, byDNS)
			}
		}
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("%s: /etc/hosts has %q, want %q", service, got, want)
		}
	}
}
