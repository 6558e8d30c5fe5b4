package network

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
)

func stagingSpec(name string) appspec.Spec {
	return appspec.Spec{Name: "staging-" + name, Project: "staging", Private: true, DefaultsLevel: appspec.ComposeLevel,
		Separated: appspec.Separated{Services: map[string]string{name: "staging-" + name}}}
}

// stagingCommands add an isolated project with db and web, and a service without a project.
func stagingCommands() []fsm.Command {
	db := stagingSpec("db")
	db.Aliases, db.SharedWith = []string{"pg"}, []string{"blog"}
	return []fsm.Command{
		fsm.PutProject{Name: "staging", Isolated: true}, fsm.PutService{Spec: stagingSpec("web")}, fsm.PutService{Spec: db},
		fsm.PutService{Spec: appspec.Spec{Name: "tool", Private: true}},
		fsm.PutService{Spec: appspec.Spec{Name: "mail", Project: "blog", Private: true,
			SharedWith: []string{"staging"}}},
		fsm.DefineNames{Project: "shop", Names: []string{"mysql", "my_db"}},
	}
}

func TestNamesFollowTheIsolation(t *testing.T) {
	names := twoProjectNames(t, stagingCommands()...)
	for _, c := range []struct{ from, name, want, refusedBy string }{
		{"staging-web", "db", "staging-db", ""},
		{"staging-web", "pg", "staging-db", ""},
		{"staging-web", "mail", "mail", ""},
		{"staging-web", "redis", "", "redis"},
		{"staging-web", "my_db", "", "mysql"},
		{"staging-web", "tool", "", "tool"},
		{"mysql", "staging-db", "staging-db", ""},
		{"mysql", "pg", "", ""},
		{"mysql", "staging-web", "", "staging-web"},
		{"tool", "staging-web", "staging-web", ""},
		{"client", "mail", "mail", ""},
		{"client", "mysql", "", ""}, // its file defines these two
		{"client", "my_db", "", ""},
	} {
		from, _ := names.view.Service(c.from)
		want, _ := names.discovery.Find(c.want)
		if got, _, refusedBy := names.resolveIn(fsm.Caller{}, names.resolver(from.Spec), netip.Addr{}, c.name); got != want || refusedBy != c.refusedBy {
			t.Errorf("%s in %s = %v, refused by %q; want %v, refused by %q", c.name, c.from, got, refusedBy, want, c.refusedBy)
		}
		for _, entry := range names.allHosts(from.Spec) {
			if name, addr, _ := strings.Cut(entry, ":"); strings.TrimSuffix(name, ".orch") == c.name && addr != want.String() {
				t.Errorf("/etc/hosts of %s has %s, want %v", c.from, entry, want)
			}
		}
	}
	redis, _ := names.view.Service("redis")
	if addr, found, _ := names.resolveIn(fsm.Caller{Project: "staging"}, names.resolver(redis.Spec), netip.MustParseAddr("172.16.0.2"), "client"); found {
		t.Errorf("the DNS server of another project gives staging the address %v", addr)
	}
}

func bridgeOf(from fsm.Caller) map[netip.Prefix]projectBridge {
	bridge := projectBridge{docker.Network{Bridge: "docker0-ac1000"}, from}
	return map[netip.Prefix]projectBridge{netip.MustParsePrefix("172.16.0.0/24"): bridge}
}

func TestFirewallGetsWhatMayCallAllows(t *testing.T) {
	v := twoProjectState(t, append(stagingCommands(),
		fsm.Place{Service: "staging-db", Number: 1, Node: "n1", Port: 8001}, fsm.Place{Service: "mail", Number: 1, Node: "n1", Port: 8002})...)
	address := func(number int) netip.Addr { return netip.AddrFrom4([4]byte{169, 254, 32, byte(number)}) }
	iso := isolationOf(v, "n1", bridgeOf(fsm.Caller{Project: "staging"}), address)
	if len(iso.Callers) != 1 || iso.Callers[0].All || !slices.Equal(iso.Ports, []uint16{8001}) {
		t.Fatalf("isolation = %+v, want staging as the only caller, and the port 8001 isolated", iso)
	}
	for _, sv := range v.Services {
		allowed := v.MayCall(fsm.Caller{Project: "staging"}, &sv.Spec)
		if got := slices.Contains(iso.Callers[0].Services, address(sv.AddressNumber)); got != allowed {
			t.Errorf("staging may reach the address of %s = %t, unlike MayCall", sv.Name, got)
		}
	}
	shop, _ := v.Project("shop")
	v, _, _ = fsm.Apply(v, v.Applied+1, 1, v.Stamp, fsm.PutProject{Name: "shop", Base: shop.Index, Settings: fsm.ProjectSettings{CallAll: true}})
	if iso = isolationOf(v, "n1", nil, address); len(iso.Callers) != 1 || !iso.Callers[0].All || iso.Callers[0].Subnet.String() != "172.17.0.20/32" {
		t.Errorf("callers = %+v, want the container of shop, which may call all", iso.Callers)
	}
}

func TestFirewallIgnoresAnEntryThatIsOlderThanThePreview(t *testing.T) {
	web := appspec.Spec{Name: "wiki-pr-web", Project: "wiki-pr", Private: true,
		Separated: appspec.Separated{Services: map[string]string{"web": "wiki-pr-web"}}}
	v := twoProjectState(t,
		fsm.PutProject{Name: "wiki", Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "pre.example"}}},
		fsm.PutService{Spec: appspec.Spec{Name: "mail", Project: "blog", Private: true,
			SharedWith: []string{"wiki-pr"}}},
		fsm.PutPreview{Parent: "wiki", Name: "pr"}, fsm.PutService{Spec: web})
	address := func(number int) netip.Addr { return netip.AddrFrom4([4]byte{169, 254, 32, byte(number)}) }
	iso := isolationOf(v, "n1", bridgeOf(fsm.Caller{Project: "wiki-pr"}), address)
	own, _ := v.Service(web.Name)
	if got := iso.Callers[0].Services; !slices.Equal(got, []netip.Addr{address(own.AddressNumber)}) {
		t.Errorf("the preview may reach %v, want only its own service", got)
	}
}

func TestSubnetsAvoidWhatIsInUse(t *testing.T) {
	for used, want := range map[string]string{
		"":                                "172.16.0.0/24",
		"172.16.0.0/24 172.16.1.128/25":   "172.16.2.0/24",
		"172.16.0.0/12 10.216.0.0/16":     "10.217.0.0/24",
		"172.16.0.0/16 10.0.0.0/8 ::/100": "invalid Prefix",
	} {
		var prefixes []netip.Prefix
		for text := range strings.FieldsSeq(used) {
			prefixes = append(prefixes, netip.MustParsePrefix(text))
		}
		if got, _ := chooseSubnet(defaultSubnetPools, prefixes, 0); got.String() != want {
			t.Errorf("subnet beside %q = %v, want %s", used, got, want)
		}
	}
	for text, valid := range map[string]bool{"": true, "10.1.2.3/16, 192.168.7.0/24": true, "10.0.0.0": false, "10.0.0.0/25": false, "fd00::/16": false} {
		if pools, err := ParseSubnetPools(text); (err == nil) != valid {
			t.Errorf("ParseSubnetPools(%q) = %v, %v", text, pools, err)
		}
	}
}

func TestCallLogIsBoundedAndSaysSinceWhen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, start := newCallLog(), time.Now()
		pool := log.open(nil, caller{}, "db")
		log.identify(pool, caller{"web", "shop"})
		for i := range 3 * maxCalls {
			time.Sleep(time.Second)
			log.refuse(caller{fmt.Sprint("job", i), "staging"}, "db")
		}
		calls, since := log.list()
		forgotten := 3*maxCalls - (len(calls) - 1)
		if len(calls) > maxCalls || since.Sub(start) != time.Duration(forgotten+1)*time.Second {
			t.Errorf("%d calls since %v, want at most %d, since the first that is kept", len(calls), since.Sub(start), maxCalls)
		}
		for _, call := range calls {
			if call.Caller == "web" && call.Open == 1 && call.Last.Equal(time.Now()) {
				return
			}
		}
		t.Error("the connection that is still open is not listed")
	})
}

func TestBridgeSubnets(t *testing.T) {
	if got := bridgeSubnets("lo"); !slices.Contains(got, netip.MustParsePrefix("127.0.0.0/8")) {
		t.Errorf("subnets of lo = %v, want 127.0.0.0/8 among them", got)
	}
	if got := bridgeSubnets("orch-missing"); got != nil {
		t.Errorf("subnets of a missing interface = %v, want none", got)
	}
}
