package apply_test

import (
	"bytes"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestApplyFollowsPromptAnswer(t *testing.T) {
	l := clitest.ServeActs(t)
	user := clitest.OpenPseudoTerminal(t)
	for _, c := range []struct {
		answer, want string
	}{{"n\n", "acts:1"}, {"\n", "acts:1"}, {"yes\n", "acts:2"}} {
		if _, err := user.WriteString(c.answer); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		err := clitest.Execute(t.Context(), []string{"apply", "-f", "two.yaml"}, &out, &out)
		if clitest.ActsImage(l) != c.want || (err == nil) != (c.want == "acts:2") || !strings.Contains(out.String(), "[y/N]") {
			t.Errorf("%q: image %s, %v\n%s", c.answer, clitest.ActsImage(l), err, &out)
		}
	}
}
