package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
)

// commandCases are shell lines for the project in testdata/commands, by kind. In them, "compose" is Docker Compose
// or orchctl. Each kind's lines run in order.
var commandCases = map[string][]string{
	"exec": {
		`compose exec -T commands sh -c 'echo "entered $ENTERED, $COLOR"; pwd; exit 3'`,
		`printf 'a\0b' | compose exec -T commands od -c`,
		`seq 200000 | compose exec commands md5sum`,
		`MINE='a b' compose exec -T -e COLOR=blue,green -e MINE -w /srv -u app commands sh -c 'echo $COLOR $MINE $PWD; id -u'`,
		`compose exec -T commands ls -d -- /srv`,
	},
	"run": {
		`compose run --rm -T commands sh -c 'echo "entered $ENTERED, $COLOR"; exit 3'`,
		`seq 200000 | compose run --rm commands md5sum`,
		`compose run --rm -T -e COLOR=blue -w /srv -u app commands sh -c 'env | grep COLOR; pwd; id -u'`,
		`compose run --rm -T --entrypoint 'sh -c' commands 'echo "entered $ENTERED"'`,
		`compose run --rm -T --entrypoint '' commands sh -c 'echo "entered $ENTERED"'`,
		`compose run --rm -T --entrypoint echo commands`,
		`compose run --rm -T migrated`,
		`compose run --rm -T migrated sh -c 'echo $FROM'`,
		`compose run --rm -T unscaled`,
		`compose run --rm -T tools`,
		`compose run --rm -T tools sh -c 'echo $ENTERED $API_TOKEN | tee /history/last /shared/last; cat /note.txt'`,
		`compose run --rm -T tools cat /history/last && compose exec -T commands cat /shared/last`,
	},
}

// compareCommands adds the kinds of commandCases to TestSameAsCompose.
func compareCommands(t *testing.T, c *cluster, image, compose string) {
	project := fmt.Sprintf("commands%08x", rand.Uint32())
	p := &composeProject{t: t, dir: filepath.Join(t.TempDir(), project), env: append(os.Environ(), "IMAGE="+image)}
	c.must(os.CopyFS(p.dir, os.DirFS("testdata/commands")))
	t.Cleanup(func() { removeBuiltImages(project+"-commands", project+"-tools") })

	observe := func(program, line string) string {
		out, err := p.run(c.ctx, "bash", "-c", fmt.Sprintf(`compose() { %s "$@"; }; %s; echo "exit $?"`, program, line))
		if err != nil {
			t.Error(err)
		}
		return out
	}

	want := observeCommandsUnderCompose(c.ctx, p, compose, observe)

	orchctl := func(n *testcluster.Node) string {
		return filepath.Join(binaries.Dir, "orchctl") + " --addr " + n.Socket
	}
	if out := observe(orchctl(c.via), "compose apply --yes 2>&1"); !strings.HasSuffix(out, "exit 0\n") {
		t.Fatal(out)
	}

	for kind, lines := range commandCases {
		t.Run(kind, func(t *testing.T) {
			for i, line := range lines {
				program := orchctl(c.Nodes[i%len(c.Nodes)])
				if got := observe(program, "{ "+line+"; } 2>errors"); got != want[line] {
					t.Errorf("%s\nunder Compose: %q\nunder orch: %q\n%s", line, want[line], got, p.read("errors"))
				}
			}
		})
	}

	t.Run("beyond Compose", func(t *testing.T) {
		const tasks = `for job in plain repeats; do compose job run commands/$job --wait 1m >&2; done
			compose exec commands cat /shared/tasks`
		for line, want := range map[string]string{
			tasks: "before 1\njob 1\nrepeated 1\n",
			`yes | compose exec commands echo unread`:   "unread\n",
			`yes | compose run commands echo unread`:    "unread\n",
			`compose apply | grep -c 'nothing changes'`: "2\n",
		} {
			if got := observe(orchctl(c.via), "{ "+line+"; } 2>errors"); got != want+"exit 0\n" {
				t.Errorf("%s printed %q, want %q\n%s", line, got, want, p.read("errors"))
			}
		}
	})
}

// observeCommandsUnderCompose returns the output of each line of commandCases.
func observeCommandsUnderCompose(ctx context.Context, p *composeProject, compose string,
	observe func(program, line string) string) map[string]string {
	defer func() {
		down := []string{compose, "--profile", "tools", "down", "--volumes", "--timeout", "1", "--rmi", "local"}
		if _, err := p.run(context.WithoutCancel(ctx), down...); err != nil {
			p.t.Error(err)
		}
	}()
	for _, step := range [][]string{{compose, "--profile", "tools", "build"}, {compose, "up", "--detach"}} {
		if _, err := p.run(ctx, step...); err != nil {
			p.t.Fatal(err)
		}
	}

	seen := map[string]string{}
	for _, lines := range commandCases {
		for _, line := range lines {
			seen[line] = observe(compose, line)
			p.t.Logf("under Compose, %s: %q", line, seen[line])
		}
	}
	return seen
}
