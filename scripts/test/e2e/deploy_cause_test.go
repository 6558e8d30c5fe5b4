package e2e

import (
	"strings"
	"testing"
	"time"
)

// TestFailingDeployShowsItsCause updates a healthy service in three ways that fail.
func TestFailingDeployShowsItsCause(t *testing.T) {
	runParallel(t)
	const password = "hunter2-zq81"
	const health = "health: {path: /health, start_timeout: 30s, host: shop.example}\n"
	spec := "name: shop\nimage: " + testdataImage(t, "picky") + "\ncontainer_port: 8000\nhosts: [shop.example]\n" +
		"secret_env: {PASSWORD: " + password + "}\n"
	const patient = "rollout: {steady: 1s, healthy_within: 5m}\n"
	const impatient = "rollout: {steady: 1s, healthy_within: 30s}\n"
	c, ctx := startCluster(t, 2, "")
	apply := func(settings string, succeeds bool, once ...string) {
		t.Helper()
		path, err := c.WriteSpec("shop", spec+settings)
		if err != nil {
			t.Fatal(err)
		}
		out, err := c.Nodes[0].Ctl(stepContext(t, ctx, 4*time.Minute), "apply", "-f", path, "--yes", "--wait", "3m")
		if (err == nil) != succeeds {
			t.Fatalf("apply: %v, want success %t:\n%s", err, succeeds, out)
		}
		for _, want := range once {
			if strings.Count(out, want) != 1 {
				t.Errorf("want %q once in:\n%s", want, out)
			}
		}
		for _, unwanted := range []string{password, "| listening", "next restart in", "\x1b"} {
			if strings.Contains(out, unwanted) {
				t.Errorf("found %q in:\n%s", unwanted, out)
			}
		}
	}
	rolledBack := func(number uint64) []revision {
		t.Helper()
		return waitForRevision(t, stepContext(t, ctx, 3*time.Minute), c.Nodes[0], "shop", number, "good")
	}

	apply(patient+health, true, "service shop is live at http://shop.example\n")

	apply(impatient+health+"command: [ModuleNotFoundError]\n", false,
		"| ModuleNotFoundError (secret)\n", "the last output of revision 2:")
	rolledBack(3)

	apply(patient+health+"before: [/picky, denied]\n", false, "shop/before | denied (secret)\n", "denied (secret)")
	rolledBack(5)

	// Without a new container, the changed check would only be tried on the running one.
	apply(impatient+"health: {path: /health, start_timeout: 30s}\nenv: {RELEASE: two}\n", false,
		"add this to the service", "    health: {host: shop.example}\n")
	if failed := rolledBack(7)[1]; !strings.Contains(failed.Reason, "returned 400 for Host ") {
		t.Errorf("revision 6 = %+v, want the Host that was sent", failed)
	}
}
