package plan

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestDiffHidesPasswordHashes(t *testing.T) {
	got := Diff(appspec.Spec{BasicAuth: map[string]string{"bob": "1"}}, appspec.Spec{BasicAuth: map[string]string{"ann": "2", "bob": "3"}})
	if want := []Change{{"basic_auth.ann", "", "(new value)"}, {"basic_auth.bob", "(old value)", "(new value)"}}; !slices.Equal(got, want) {
		t.Errorf("changes = %q, want %q", got, want)
	}
}

func TestPlanWarnsOfPortsThatBypassAccessRules(t *testing.T) {
	spec := appspec.Spec{Name: "git", Image: "git", RateLimit: &appspec.RateLimit{Requests: 1}, BasicAuth: map[string]string{"bob": "1"},
		Ports: []appspec.PublishedPort{{Public: 81, Container: 8000}, {Public: 2222, Container: 22}, {Public: 82, Container: 82, Address: appspec.LoopbackAddress}}}
	got := Service(&fsm.State{}, spec.WithDefaults(), fsm.Image{}, false, parseAllow).AccessWarnings
	if len(got) != 1 || !strings.HasPrefix(got[0], "port 2222 is forwarded as plain TCP, without basic_auth and rate_limit") {
		t.Errorf("warnings = %q, want one about port 2222", got)
	}
}

func TestPlanWarnsIfAFailedUpdateWouldUndoAccessRules(t *testing.T) {
	open := appspec.Spec{Name: "web", Image: "web:1"}.WithDefaults()
	v := &fsm.State{Services: []fsm.Service{{Name: "web", Spec: open, Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: open, Outcome: fsm.Good}}}}}
	for image, want := range map[string]int{"web:1": 0, "web:2": 1} {
		spec := open
		spec.Image, spec.Allow = image, []string{"10.0.0.0/8"}
		if got := Service(v, spec, fsm.Image{}, false, parseAllow).AccessWarnings; len(got) != want {
			t.Errorf("%s: warnings = %q, want %d", image, got, want)
		}
	}
}

func TestLoosenedAccess(t *testing.T) {
	current := appspec.Spec{Allow: []string{"10.0.0.0/16"}, BasicAuth: map[string]string{"ann": "1", "bob": "2"}}
	for i, c := range []struct {
		target appspec.Spec
		want   string
	}{
		{current, ""},
		{appspec.Spec{Private: true}, ""},
		{appspec.Spec{Allow: []string{"10.0.0.7"}, BasicAuth: map[string]string{"ann": "1"}}, ""},
		{appspec.Spec{}, "serves every address (no allow) and asks for no password (no basic_auth)"},
		{appspec.Spec{Allow: []string{"10.0.0.0/8"}, BasicAuth: current.BasicAuth}, "allows other addresses"},
		{appspec.Spec{Allow: current.Allow, BasicAuth: map[string]string{"ann": "1", "bob": "3", "eve": "4"}}, "accepts the earlier password of bob, eve"},
	} {
		if got := loosenedAccess(current, c.target, parseAllow); got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}

// parseAllow is an AllowParser for IPv4.
func parseAllow(s appspec.Spec) (prefixes []netip.Prefix) {
	for _, entry := range s.Allow {
		if !strings.Contains(entry, "/") {
			entry += "/32"
		}
		prefixes = append(prefixes, netip.MustParsePrefix(entry))
	}
	return prefixes
}

func TestRevisionWithoutAnEntryOfDenyLoosensAccess(t *testing.T) {
	current := appspec.DenyRules{Addresses: []string{"10.0.0.1"}, Agents: []string{"ExampleBot"}}
	for _, c := range []struct {
		target appspec.DenyRules
		want   string
	}{
		{current, ""},
		{appspec.DenyRules{Addresses: current.Addresses, Agents: []string{"OtherBot", "ExampleBot"}}, ""},
		{appspec.DenyRules{Addresses: current.Addresses}, "lacks entries of deny"},
		{appspec.DenyRules{Agents: current.Agents}, "lacks entries of deny"},
	} {
		if got := loosenedAccess(appspec.Spec{Deny: current}, appspec.Spec{Deny: c.target}, parseAllow); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.target, got, c.want)
		}
	}
}
