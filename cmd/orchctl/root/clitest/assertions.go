package clitest

import (
	"bytes"
	"maps"
	"strings"
	"testing"

	"orch/agent/cluster/pki"
)

// WantText compares with runs of spaces collapsed, so that the widths of columns do not matter.
func WantText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(strings.Join(strings.Fields(got), " "), text) {
			t.Errorf("no %q in:\n%s", text, got)
		}
	}
}

func WantOutput(t *testing.T, line string, want ...string) {
	t.Helper()
	WantText(t, MustRun(t, strings.Fields(line)...), want...)
}

func WantError(t *testing.T, err error, want ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error, want one with %q", want)
	}
	WantText(t, err.Error(), want...)
}

func WantRejected(t *testing.T, line string, want ...string) {
	t.Helper()
	_, err := Run(t, strings.Fields(line)...)
	WantError(t, err, want...)
}

func WantRefusal(t *testing.T, args string, want ...string) {
	t.Helper()
	_, err := Run(t, strings.Fields(args)...)
	for _, text := range want {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("orchctl %s: error %v, want %q", args, err, text)
		}
	}
}

// WantRejectedWithoutChange checks that a command fails with that text and changes nothing.
func WantRejectedWithoutChange(t *testing.T, l *FakeLeader, args, want string) {
	t.Helper()
	before := l.View().Applied
	if _, err := Run(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) || l.View().Applied != before {
		t.Errorf("orchctl %s: error %v after %d writes, want %q and none", args, err, l.View().Applied-before, want)
	}
}

func WantNoChange(t *testing.T, l *FakeLeader, file string) {
	t.Helper()
	before := l.View().Applied
	out := MustRun(t, "apply", "-f", file)
	if l.View().Applied != before {
		t.Errorf("applying %s changed the cluster:\n%s", file, out)
	}
}

// WantServices compares each service, as PROJECT/NAME:VOLUME, with want.
func WantServices(t *testing.T, l *FakeLeader, want string) {
	t.Helper()
	var got []string
	for _, sv := range l.View().Services {
		text := sv.Spec.Project + "/" + sv.Name
		for _, v := range sv.Spec.Volumes {
			text += ":" + v.Name
		}
		got = append(got, text)
	}
	if strings.Join(got, " ") != want {
		t.Fatalf("services = %s, want %s", strings.Join(got, " "), want)
	}
}

func WantVariables(t *testing.T, l *FakeLeader, service string, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for name, v := range NewestOf(l, service).Spec.EnvSet {
		var err error
		if got[name], err = pki.OpenEnv(l.Key, service, "env_set="+name, v.Value); err != nil {
			t.Errorf("%s of %s is not sealed: %v", name, service, err)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("variables of %s = %q, want %q", service, got, want)
	}
}

// WarningsOf runs a command and returns its standard error.
func WarningsOf(t *testing.T, line string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	if err := Execute(t.Context(), strings.Fields(line), &stdout, &stderr); err != nil {
		t.Fatalf("orchctl %s: %v", line, err)
	}
	return stderr.String()
}

// EventOrder returns the services of the events of one kind, oldest first.
func EventOrder(c *VolumeCluster, kind string) string {
	var services []string
	for _, e := range c.View().Events {
		if e.Kind == kind {
			services = append(services, e.Service)
		}
	}
	return strings.Join(services, " ")
}
