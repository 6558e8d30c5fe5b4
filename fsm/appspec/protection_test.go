package appspec

import (
	"slices"
	"strings"
	"testing"
)

func TestWithProtectionsOf(t *testing.T) {
	office, home := []string{"10.0.0.0/8"}, []string{"192.0.2.1"}
	ann, bob := map[string]string{"ann": "sealed:01"}, map[string]string{"bob": "sealed:02"}
	bots := DenyRules{Agents: []string{"ExampleBot"}}
	site := Spec{Hosts: []string{"a.example"}, Routes: []string{"/"}, Compress: true}
	published := func(public, container int) Spec {
		return Spec{Private: true, ContainerPort: container, Ports: []PublishedPort{{Public: public, Container: container}}}
	}
	closed := Spec{Private: true}

	for name, tt := range map[string]struct {
		current, target, want Spec
		missing               string
	}{
		"no protection": {Spec{}, site, site, ""},
		"equal rules":   {Spec{Allow: office}, Spec{Allow: office}, Spec{Allow: office}, ""},
		"another port":  {published(81, 4000), published(80, 3000), published(80, 3000), ""},
		"a run":         {Spec{RunOnce: true, Private: true}, site, site, ""},
		"a rate limit":  {Spec{RateLimit: &RateLimit{Requests: 1}}, Spec{}, Spec{}, ""},

		"rules of the target": {Spec{}, Spec{Allow: home, BasicAuth: bob}, Spec{Allow: home, BasicAuth: bob}, ""},
		"a private target":    {Spec{Allow: office, BasicAuth: ann}, closed, closed, ""},
		"current rules": {Spec{Allow: office, BasicAuth: ann, Deny: bots}, Spec{Allow: home, BasicAuth: bob},
			Spec{Allow: office, BasicAuth: ann, Deny: bots}, "allow deny basic_auth"},
		"a rule of each": {Spec{BasicAuth: ann}, Spec{Allow: home}, Spec{Allow: home, BasicAuth: ann}, "basic_auth"},

		"private":      {closed, site, closed, "private"},
		"closed ports": {closed, published(80, 0), closed, "private"},
		"a TCP port":   {closed, Spec{Protocol: TCP, PublicPort: 5432}, Spec{Protocol: TCP, Private: true}, "private"},
		"private with a port": {published(81, 4000), Spec{Routes: []string{"/"}, ContainerPort: 3000},
			published(81, 3000), "private"},
		"a password without HTTP": {Spec{BasicAuth: ann}, Spec{Protocol: TCP, PublicPort: 3000},
			Spec{Protocol: TCP, Private: true}, "private"},
	} {
		if got := tt.target.WithProtectionsOf(tt.current); !SameSpec(got, tt.want) {
			t.Errorf("%s: spec = %+v, want %+v", name, got, tt.want)
		}
		if got := strings.Join(tt.target.MissingProtections(tt.current), " "); got != tt.missing {
			t.Errorf("%s: missing = %q, want %q", name, got, tt.missing)
		}
	}
}

// exposedSpecs returns the valid combinations of a way to be reached with access rules.
func exposedSpecs() (specs []Spec) {
	main, ssh := PublishedPort{Public: 81, Container: 8000}, PublishedPort{Public: 2222, Container: 22}
	local := PublishedPort{Public: 82, Container: 8000, Address: LoopbackAddress}
	ways := []Spec{{}, {Private: true}, {RunOnce: true}, {Protocol: TCP}, {Protocol: TCP, Private: true},
		{Protocol: TCP, PublicPort: 5432},
		{Hosts: []string{"a.example"}, Redirect: map[string]string{"a.example": "https://b.example"}}}
	rules := []func(*Spec){
		func(*Spec) {},
		func(s *Spec) { s.Allow = []string{"10.0.0.0/8"} },
		func(s *Spec) { s.BasicAuth = map[string]string{"ann": "sealed:01"} },
		func(s *Spec) { s.Deny.Addresses = []string{"192.0.2.1"} },
		func(s *Spec) { s.Deny.Agents = []string{"ExampleBot"} },
		func(s *Spec) { s.Compress, s.Sticky, s.RateLimit = true, true, &RateLimit{Requests: 1} },
	}

	for _, way := range ways {
		for _, ports := range [][]PublishedPort{nil, {main}, {ssh}, {local}, {main, ssh}} {
			for _, addRule := range rules {
				s := way
				s.Name, s.Image, s.Ports = "web", "web:1", ports
				addRule(&s)
				if s = s.WithDefaults(); s.Validate() == nil {
					specs = append(specs, s)
				}
			}
		}
	}
	return specs
}

func TestProtectedSpecIsValidStableAndProtected(t *testing.T) {
	specs := exposedSpecs()
	if len(specs) < 100 {
		t.Fatalf("only %d specs are valid, want at least 100", len(specs))
	}

	for _, current := range specs {
		if got := current.WithProtectionsOf(current); !SameSpec(got, current) {
			t.Fatalf("%+v became %+v by itself", current, got)
		}

		for _, target := range specs {
			got := target.WithProtectionsOf(current)
			if problem := protectionProblem(current, target, got); problem != "" {
				t.Fatalf("%s:\ncurrent = %+v\ntarget = %+v\nresult = %+v", problem, current, target, got)
			}
		}
	}
}

func protectionProblem(current, target, got Spec) string {
	if err := got.Validate(); err != nil {
		return err.Error()
	}

	servesRequests := got.Public() || got.publishesMainPort()
	acceptsClients := got.Public() || len(got.AllPorts()) > 0
	isPrivate := current.Private && !current.RunOnce
	switch {
	case !SameSpec(target.WithProtectionsOf(got), got):
		return "a repeat changes it"
	case !SameContainers(target, got):
		return "it needs other containers"
	case servesRequests && len(current.BasicAuth) > 0 && len(got.BasicAuth) == 0:
		return "it asks for no password"
	case acceptsClients && len(current.Allow) > 0 && !slices.Equal(got.Allow, current.Allow):
		return "it allows other addresses"
	case isPrivate && !got.Private:
		return "it is not private"
	case isPrivate && !current.hasExternalPort() && got.hasExternalPort():
		return "it opens a port"
	}
	return ""
}
