package fsm

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// onNetworks returns a service of an isolated project. A name that begins with + is an external network.
func onNetworks(project, name, networks string) appspec.Spec {
	spec := isolatedSpec(project, name)
	for word := range strings.FieldsSeq(networks) {
		network, external := strings.CutPrefix(word, "+")
		spec.Networks = append(spec.Networks, appspec.Network{Name: network, External: external})
	}
	return spec
}

// networkCluster has the isolated projects a, b and c, with these services.
func networkCluster(t *testing.T, specs ...appspec.Spec) *State {
	s := mustApply(t, projectCluster(t), SetLevel{Level: SafeDefaultsLevel, Seen: 1 << 20})
	for _, name := range []string{"a", "b", "c"} {
		s = mustApply(t, s, PutProject{Name: name, Isolated: true})
	}
	for _, spec := range specs {
		s = mustApply(t, s, PutService{Spec: spec})
	}
	return s
}

// expectCallees checks the services that each caller may call, by MayCall and by the firewall's list.
func expectCallees(t *testing.T, s *State, want map[string]string) {
	t.Helper()
	for name, callees := range want {
		from, _ := s.Service(name)
		var byRule, listed []string
		for _, sv := range s.Services {
			if s.MayCall(CallerOf(&from.Spec), &sv.Spec) {
				byRule = append(byRule, sv.Name)
			}
		}
		for _, sv := range s.CallableServices(CallerOf(&from.Spec)) {
			listed = append(listed, sv.Name)
		}
		if strings.Join(byRule, " ") != callees || !slices.Equal(listed, byRule) {
			t.Errorf("%s may call %v, and its list has %v; want %s", name, byRule, listed, callees)
		}
	}
}

func TestNetworksDecideWithinAProject(t *testing.T) {
	s := networkCluster(t, onNetworks("a", "proxy", "front"), onNetworks("a", "web", "back front"),
		onNetworks("a", "db", "back"), onNetworks("a", "old", ""), onNetworks("a", "other", "+back"),
		onNetworks("b", "db", "back"))
	expectCallees(t, s, map[string]string{
		"a-proxy": "a-old a-proxy a-web",
		"a-web":   "a-db a-old a-proxy a-web",
		"a-db":    "a-db a-old a-web",
		"a-old":   "a-db a-old a-other a-proxy a-web",
		"a-other": "a-old a-other",
	})
}

func TestServiceStaysOnItsNetworksUntilItsContainersAreReplaced(t *testing.T) {
	s := networkCluster(t, onNetworks("a", "web", "back"), onNetworks("a", "db", "back"))
	moved := PutService{Spec: onNetworks("a", "db", "backend")}
	expectCallees(t, mustApply(t, s, moved), map[string]string{"a-web": "a-web"})

	s = mustApply(t, s, Place{Service: "a-db", Number: 1, Node: "n1", Port: 8000})
	expectCallees(t, mustApply(t, s, moved), map[string]string{"a-web": "a-db a-web"})
}

func TestExternalNetworkConnectsOnlyAfterShare(t *testing.T) {
	posts, late := onNetworks("b", "posts", "+proxy default"), onNetworks("c", "api", "+proxy")
	s := networkCluster(t, onNetworks("a", "api", "+proxy"), onNetworks("a", "db", "default"), posts)
	expectCallees(t, s, map[string]string{"b-posts": "b-posts", "a-api": "a-api"})
	if got := s.UnsharedNetworks(posts); len(got) != 1 || !slices.Equal(got[0].Projects, []string{"a"}) {
		t.Errorf("unshared networks = %v, want proxy, which leads to a", got)
	}

	s = mustApply(t, s, PutService{Spec: posts, Share: true})
	expectCallees(t, s, map[string]string{"b-posts": "a-api b-posts", "a-api": "a-api b-posts", "a-db": "a-db"})

	s = mustApply(t, mustApply(t, s, PutService{Spec: late}), PutService{Spec: posts, Share: true})
	expectCallees(t, s, map[string]string{"b-posts": "a-api b-posts", "c-api": "c-api"})

	s = mustApply(t, s, PutService{Spec: late, Share: true})
	expectCallees(t, s, map[string]string{"b-posts": "a-api b-posts c-api"})
	for name, want := range map[string]string{"api": "a-api", "c-api": "c-api", "db": ""} {
		if got := s.NetworkPeer(CallerOf(&posts), name); got != want {
			t.Errorf("the name %s leads to %q, want %q", name, got, want)
		}
	}
}

func TestProjectJoinsTheNetworkOfAnother(t *testing.T) {
	s := networkCluster(t, onNetworks("a", "web", "front"), onNetworks("a", "db", "back"), onNetworks("c", "web", ""))
	s = mustApply(t, s, PutService{Spec: onNetworks("b", "reader", "+a_front +c_default +shop_default"), Share: true})
	expectCallees(t, s, map[string]string{ // shop is open
		"b-reader": "a-web b-reader c-web", "a-web": "a-web b-reader", "a-db": "a-db", "c-web": "b-reader c-web",
	})
}

func TestNobodyGetsOnANetworkByWaiting(t *testing.T) {
	s := mustApply(t, networkCluster(t), PutService{Spec: onNetworks("a", "api", "+proxy +d_default"), Share: true})
	s = mustApply(t, s, PutService{Spec: onNetworks("b", "api", "+proxy")})
	s = mustApply(t, s, PutService{Spec: onNetworks("c", "api", "+proxy"), Share: true})
	s = mustApply(t, s, PutProject{Name: "d", Isolated: true})
	s = mustApply(t, s, PutService{Spec: onNetworks("d", "api", "")})
	expectCallees(t, s, map[string]string{"a-api": "a-api c-api", "b-api": "b-api", "d-api": "d-api"})

	s = mustApply(t, s, PutService{Spec: onNetworks("a", "api", "+proxy +d_default"), Share: true})
	expectCallees(t, s, map[string]string{"a-api": "a-api c-api d-api", "b-api": "b-api", "d-api": "a-api d-api"})
}

func TestPreviewGetsNoExternalNetwork(t *testing.T) {
	s := networkCluster(t)
	parent, _ := s.Project("a")
	settings := ProjectSettings{Previews: PreviewSettings{Domain: "pre.example"}}
	s = mustApply(t, s, PutProject{Name: "a", Isolated: true, Base: parent.Index, Settings: settings})
	s = mustApply(t, s, PutService{Spec: onNetworks("a", "api", "+proxy +a-pr_default"), Share: true})
	s = mustApply(t, s, PutPreview{Parent: "a", Name: "pr"})
	s = mustApply(t, s, PutService{Spec: onNetworks("a-pr", "api", "+proxy default"), Share: true})
	expectCallees(t, s, map[string]string{"a-pr-api": "a-pr-api", "a-api": "a-api"})
}

var networkSampleSpec = appspec.Spec{
	Name: "mail", Project: "shop", ClientAddress: new(false), Buffer: new(false),
	Networks:     appspec.Networks{{Name: "back", Internal: true, MTU: 1400}, {Name: "proxy", External: true}},
	Certificates: []appspec.CertificateMount{{Host: "mail.example.com", Target: "/tls", Reload: "SIGHUP"}},
}

var networkSampleSettings = ProjectSettings{SharedNetworks: []string{"proxy"}}

var networkSampleProject = Project{
	Name: "shop", Isolated: true, Settings: networkSampleSettings, PlainNames: true, FormerName: "store",
}

var exposedSampleUser = User{Name: "ann", Role: RoleDeploy, Key: "k", By: "bob", ExposedTo: "bob"}

// networkSamples cover what closes a cluster by default: isolation, networks and the revocation of admins.
func networkSamples() map[string]Command {
	return map[string]Command{
		"180-put-project-level-23-networks":        PutProject{Name: "shop", Settings: networkSampleSettings},
		"05-put-service-level-23-networks":         PutService{Spec: networkSampleSpec},
		"05-put-service-level-23-isolate-new":      PutService{Spec: appspec.Spec{Name: "web", Project: "shop"}, IsolateNew: true},
		"182-define-names-level-23-isolate-new":    DefineNames{Project: "shop", IsolateNew: true},
		"186-adopt-project":                        AdoptProject{Name: "store", From: "shop", By: "alice"},
		"243-restore-project-level-23-plain-names": RestoreProject{Project: networkSampleProject},
		"32-grant-level-23-exposed":                Grant{User: exposedSampleUser},
		"33-revoke-level-23-token":                 Revoke{Name: "bob", Token: &JoinToken{Digest: "d1", Secret: []byte{1}}},
	}
}

func networkSnapshot() *State {
	revision := Revision{Number: 1, Build: 1, Spec: networkSampleSpec}
	return &State{Level: SafeDefaultsLevel, Applied: 9,
		Services: []Service{{Name: "mail", Spec: networkSampleSpec, Revisions: []Revision{revision}}},
		Projects: []Project{networkSampleProject}, Trust: Trust{Users: []User{exposedSampleUser}}}
}
