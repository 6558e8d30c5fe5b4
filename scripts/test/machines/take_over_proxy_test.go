package machines_test

import (
	"context"
	"strings"
	"testing"
	"time"
)

// copySharedProxy gives the machine $0 the projects, and an image with the host's nginx and busybox.
const copySharedProxy = `nginx=$(command -v nginx)
tar -ch $nginx $(ldd $nginx | grep -o '/[^ ]*') /usr/bin/busybox /etc/passwd /etc/group 2>/dev/null |
	docker exec -i $0 docker import - programs
tar -cC scripts/test/machines/testdata/shared-proxy . | docker exec -i $0 tar -xC /srv`

// startSharedProxy starts the shop by hand, and the blog from a unit with an attached Compose.
const startSharedProxy = `cd /srv; docker network create proxy
for site in shop blog; do
	cp -a site $site; echo SITE=$site >$site/.env
	docker compose --project-directory $site build -q
done
docker compose --project-directory shop up -d
systemctl enable --now /srv/blog.service
docker compose --project-directory proxy up -d`

// sharedProxyScenario has two Compose projects behind the nginx of a third, and a visitor for each.
type sharedProxyScenario struct {
	*bareScenario
	sites map[string]*takeOverScenario
}

// moveFromSharedProxy follows "Several projects behind one proxy" in docs/move-from-compose.md.
func moveFromSharedProxy(t *testing.T, deb string) {
	s := newSharedProxyScenario(t, deb)
	stopProxy := s.prepareMove()

	stoppedAt := time.Now()
	s.run("n1", stopProxy)
	shop := s.run("n1", "cd /srv/shop; "+takeOverCommand+" 2>&1")
	blog := s.run("n1", "cd /srv/blog; "+takeOverCommand+" 2>&1")
	for name, site := range s.sites {
		site.waitForWrites()
		t.Logf("downtime of %s: %.1f s", name, site.visitor.longestGap(stoppedAt).Seconds())
	}

	s.rebootAndExpectWrites(time.Now())
	s.run("n1", `test -z "$(docker ps -qf label=com.docker.compose.oneoff)"`)

	s.run("n1", commandsAfter(t, shop, "To return to Compose"))
	s.run("n1", commandsAfter(t, blog, "To return to Compose"))
	s.run("n1", commandsAfter(t, blog, "Once every project"))
	for _, site := range s.sites {
		site.expectWritesUntil(stoppedAt)
	}

	s.rebootAndExpectWrites(stoppedAt)
	s.run("n1", `test -z "$(docker ps -qf label=orch.service)"`)
	s.eventually("n1", "orchctl status --check")

	// If orchd does find its port taken, orchctl says so.
	s.run("n1", "rm /var/lib/orchd/defer-ports; ! systemctl restart orchd")
	s.run("n1", "! orchctl status", ":80: bind: address already in use")
	s.run("client", "! orchctl status", ":80: bind: address already in use")
}

func newSharedProxyScenario(t *testing.T, deb string) *sharedProxyScenario {
	s := &sharedProxyScenario{newBareScenario(t, "take-over", deb, 1), map[string]*takeOverScenario{}}
	s.shell(copySharedProxy, s.Machines[0].Name)
	s.run("n1", startSharedProxy)

	for _, name := range []string{"shop", "blog"} {
		v := newVisitor(s.Machines[0].IP + ":80")
		v.host = name + ".example.com"
		s.sites[name] = &takeOverScenario{bareScenario: s.bareScenario, oldHost: "n1", visitor: v}
		s.sites[name].startWriting(func(ctx context.Context, _ int, text string) ([]string, error) {
			note := text + "-" + name
			_, err := v.request(ctx, "/cgi-bin/write?"+note, "")
			return []string{"/notes/" + note}, err
		})
	}

	return s
}

// prepareMove removes every blocker but the proxy without failing a request, and returns the command that stops it.
func (s *sharedProxyScenario) prepareMove() (stopProxy string) {
	const dryRun = "! orchctl apply --take-over --dry-run 2>&1" // docker exec keeps the order only within a stream
	failures := func() int { return s.sites["shop"].visitor.failures() + s.sites["blog"].visitor.failures() }
	before := failures()

	s.run("client", "orchctl setup root@n1", "in the application's directory on root@n1")
	s.run("n1", "orchctl project create shop; orchctl project create blog")
	refusal := s.run("n1", "cd /srv/blog; "+dryRun, "take-over of Compose project blog", "2 problems")
	s.run("n1", commandsAfter(s.t, refusal, "unit blog.service"))

	for name, site := range s.sites {
		refusal = s.run("n1", "cd /srv/"+name+"; docker compose build -q; "+dryRun, "import Docker volume", "1 problem")
		site.waitForWrites()
	}
	if failed := failures() - before; failed > 0 {
		s.t.Errorf("%d requests failed before the proxy stopped, want none", failed)
	}

	return commandsAfter(s.t, refusal, "holds port 80")
}

func (s *sharedProxyScenario) rebootAndExpectWrites(until time.Time) {
	s.t.Helper()
	s.sites["shop"].rebootOldServer()
	for _, site := range s.sites {
		site.expectWritesUntil(until)
	}
}

// commandsAfter returns the first block of indented commands that follows a text in orchctl's output.
func commandsAfter(t testing.TB, output, text string) (commands string) {
	t.Helper()
	_, rest, _ := strings.Cut(output, text)
	for line := range strings.Lines(rest) {
		if strings.HasPrefix(line, "    ") {
			commands += line
		} else if commands != "" {
			break
		}
	}

	if commands == "" {
		t.Fatalf("the output has no commands after %q", text)
	}
	return commands
}
