package apply_test

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestServicesStartAfterLaterPortsAreClaimed(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "two.yaml", "name: first\nimage: a\nprivate: true\n---\nname: second\nimage: a\nprivate: true\nports: [{public: 8000, container: 80}]\n")
	seen := len(l.View().Events)
	clitest.MustRun(t, "apply", "-f", "two.yaml")
	var got []string
	for _, e := range l.View().Events[seen:] {
		got = append(got, e.Kind+" "+e.Service)
	}
	if want := []string{"service-added first", "service-added second", "service-started first"}; !slices.Equal(got, want) {
		t.Errorf("events = %q, want %q", got, want)
	}
}

func TestServiceIsStartedIfItsCreationWasUncertain(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	clitest.WriteTestFile(t, "two.yaml", "name: first\nimage: a\nprivate: true\n---\nname: second\nimage: a\nprivate: true\nports: [{public: 8000, container: 80}]\n")
	ctx, interrupt := context.WithCancel(t.Context())
	returned := make(chan struct{})
	hook := func(command fsm.Command) error {
		_, err := c.ProposeHere(t.Context(), command)
		if _, creates := command.(fsm.PutService); creates {
			interrupt()
			<-returned
		}
		return err
	}
	c.ProposeHook.Store(&hook)
	err := clitest.Execute(ctx, []string{"apply", "-f", "two.yaml"}, io.Discard, io.Discard)
	close(returned)
	if sv, ok := c.View().Service("first"); err == nil || !ok || sv.Stopped {
		t.Errorf("error = %v, created = %t, stopped = %t; want an error and a started service", err, ok, sv.Stopped)
	}
}

func TestProjectsShareThePortsOfTheNodes(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "blog.yaml", "name: blog\nservices: {web: {image: x, ports: ['8080:80'], depends_on: [db]}, db: {image: x, ports: ['5432']}}")
	clitest.WriteTestFile(t, "shop.yaml", "name: shop\nservices: {web: {image: x, ports: ['8081:80'], depends_on: [db]}, db: {image: x, ports: ['5432']}}")
	clitest.WriteTestFile(t, "wiki.yaml", "name: wiki\nservices: {wiki: {image: x, ports: ['3000:3000']}}")
	clitest.WriteTestFile(t, "same.yaml", "name: same\nservices: {web: {image: x, ports: ['8080:80']}}")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")
	clitest.WantOutput(t, "apply -f shop.yaml --separate", "not served on port 80")
	clitest.WantOutput(t, "apply -f wiki.yaml", "not served on port 80")
	clitest.WantRejected(t, "apply -f same.yaml --separate", "8080", "web")
	for _, file := range []string{"blog.yaml", "shop.yaml", "wiki.yaml"} {
		if out := clitest.MustRun(t, "apply", "--yes", "-f", file); strings.Contains(out, "applied") {
			t.Errorf("applying %s again changed a service:\n%s", file, out)
		}
	}
	owners := api.OwnersOf(l.View())
	want := map[int]string{8080: "web", 5432: "db", 8081: "shop-web", 30000: "shop-db", 3000: "wiki"}
	if owners.Root != "web" || owners.HTTPS || !maps.Equal(owners.Ports, want) {
		t.Errorf("owners = %+v, want web on port 80, no HTTPS and the ports %v", owners, want)
	}
}
