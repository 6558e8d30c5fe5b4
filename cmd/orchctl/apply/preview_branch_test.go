package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestPreviewOfABranch(t *testing.T) {
	l := clitest.WithStaging(t)
	clitest.WriteTestFile(t, "app.yaml", "services:\n  web: {image: web, x-orch: {hosts: [shop.example]}}\n")
	const up, name = "preview up -p staging -f app.yaml --wait 0 ", "feature-login-48fad0826e"
	const notice = `branch "feature/Login" is preview ` + name + " (-p staging-" + name + ")\n"
	for range 2 {
		out, errOut, err := clitest.RunWithStreams(t, up+"feature/Login")
		if err != nil || !strings.HasSuffix(out, "//"+name+"-staging.pre.example\n") {
			t.Fatalf("stdout = %q, error = %v; want the URL of %s\n%s", out, err, name, errOut)
		}
		if strings.Count(errOut, notice) != 1 {
			t.Errorf("stderr = %q, want %q once", errOut, notice)
		}
	}
	clitest.WantOutput(t, "ls -p staging-"+name, "web")
	for _, other := range []string{"feature/login", "feature-login", strings.Repeat("long-", 20) + "x", "日本語"} {
		clitest.MustRun(t, strings.Fields(up+other)...)
	}
	if previews := l.View().Previews("staging"); len(previews) != 5 {
		t.Errorf("previews = %+v, want one for each of 5 branches", previews)
	}
	clitest.MustRun(t, strings.Fields("preview rm feature/Login -p staging --yes --wait 0")...)
	for _, p := range l.View().Previews("staging") {
		if want := p.Preview.Name == name; p.Preview.Removing != want {
			t.Errorf("preview %s: removing = %t, want %t", p.Preview.Name, p.Preview.Removing, want)
		}
	}
}
