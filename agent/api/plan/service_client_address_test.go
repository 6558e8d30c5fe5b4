package plan

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPlanSaysWhenClientAddressesChange(t *testing.T) {
	mail := appspec.Spec{Name: "mail", Protocol: appspec.TCP, ContainerPort: 25, PublicPort: 25,
		Ports: []appspec.PublishedPort{{Public: 993, Container: 993}, {Public: 24, Container: 24, Address: "127.0.0.1"}}}
	web := appspec.Spec{Name: "mail", ContainerPort: 80, Ports: []appspec.PublishedPort{{Public: 8080, Container: 80}}}
	direct, required := mail, mail
	direct.ClientAddress, required.ClientAddress = new(false), new(true)

	stored := func(spec appspec.Spec, marks appspec.SpecMarks) []fsm.Service {
		return []fsm.Service{{Name: spec.Name, Spec: spec, Revisions: []fsm.Revision{{Number: 1, Spec: spec, Marks: marks}}}}
	}
	applied := appspec.SpecMarks{SafeDefaults: true}
	const level, begins = fsm.SafeDefaultsLevel, "on TCP ports 25, 993, the containers now see each client's own address"

	for name, x := range map[string]struct {
		level    int
		services []fsm.Service
		spec     appspec.Spec
		want     string
	}{
		"new service":           {level, nil, mail, begins},
		"first apply":           {level, stored(mail, appspec.SpecMarks{}), mail, begins},
		"second apply":          {level, stored(mail, applied), mail, ""},
		"unfinished upgrade":    {level - 1, stored(mail, appspec.SpecMarks{}), mail, ""},
		"HTTP":                  {level, nil, web, ""},
		"first TCP port":        {level, stored(web, applied), mail, "shows a private address"},
		"required":              {level, nil, required, "refuses outside clients"},
		"direct from the start": {level, nil, direct, ""},
		"turned off":            {level, stored(mail, applied), direct, "with a node's address"},
	} {
		x.spec.Source.Marks = applied
		got := clientAddressNote(&fsm.State{Level: x.level, Services: x.services}, x.spec)
		if !strings.Contains(got, x.want) || (got == "") != (x.want == "") {
			t.Errorf("%s: note = %q, want %q", name, got, x.want)
		}
	}
}
