package runner

import (
	"net/netip"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestIdentityChangesWithWhatAContainerCannotFollow(t *testing.T) {
	identity := func(change func(*Config, *fsm.State)) string {
		spec := appspec.Spec{Name: "web", Volumes: []appspec.Volume{{Name: "data", Target: "/data"}}}
		v := &fsm.State{
			Services: []fsm.Service{{Name: "web", Spec: spec, Added: 1}},
			Volumes:  []fsm.VolumeRecord{{Key: "data", Node: "n1", Epoch: 7}},
		}

		r := &Runner{}
		change(&r.cfg, v)
		return r.identityOf(v, fsm.Container{Service: "web", Number: 1, Port: 8000}, "10.0.0.1")
	}

	unchanged := identity(func(*Config, *fsm.State) {})
	for name, change := range map[string]func(*Config, *fsm.State){
		"restored volume":          func(_ *Config, v *fsm.State) { v.Volumes[0].Epoch++ },
		"service of the same name": func(_ *Config, v *fsm.State) { v.Services[0].Added++ },
		"address of the proxy":     func(c *Config, _ *fsm.State) { c.Proxy = "10.0.0.1:81" },
		"addresses of services":    func(c *Config, _ *fsm.State) { c.ServiceBlock = netip.MustParsePrefix("10.1.0.0/22") },
	} {
		if identity(change) == unchanged {
			t.Errorf("%s: identity = %q, want another", name, unchanged)
		}
	}
}
