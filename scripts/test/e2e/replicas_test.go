package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// peersSpec is a service whose replicas become healthy only after each has reached all three by
// name. The first container on an empty volume exits before it writes, and each reports its host
// name and the history of its volume on port 9000. The image has a file in the volume.
const peersSpec = `name: db
image: IMAGE
protocol: tcp
container_port: 5432
user: "1000"
scale: {min: 3}
health: {start_timeout: 2m}
grace: 1s
rollout: {steady: 1s}
volumes: [{name: db, target: /srv/app/state, scope: replica}]
command:
  - sh
  - -c
  - |
    [ "$ORCH_GENERATION" = 1 ] && exit 1
    echo "$(hostname) $ORCH_VOLUME_HISTORY" >/tmp/index.html
    httpd -p 9000 -h /tmp
    if [ "$ORCH_VOLUME_HISTORY" = new ]; then
      for peer in db-1 db-2.db.orch db-3.orch; do until wget -qO- "http://$peer:9000"; do sleep 0.2; done; done
    fi
    echo row >/srv/app/state/rows
    exec httpd -f -p 5432 -h /tmp
`

func TestReplicasHaveNamesAndHistories(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 3, busyboxImage(t))
	c.apply(peersSpec)
	rows := c.awaitHealthy("db", 3)
	// ask makes replica 1 connect to another one, on the declared port and on another.
	ask := func(number int, history string) {
		t.Helper()
		want := fmt.Sprintf("db-%d %s\n", number, history)
		c.await("db/1 gets "+want, func() error {
			script := fmt.Sprintf("wget -qO- http://db-%d:9000 && wget -qO- http://db-%[1]d.db.orch:5432", number)
			out, err := c.via.Ctl(c.ctx, "exec", "db/1", "--", "sh", "-c", script)
			if out != want+want {
				return fmt.Errorf("got %q, %v", out, err)
			}
			return nil
		})
	}
	for number := 1; number <= 3; number++ {
		ask(number, "new")
	}

	second, third := c.node(rows[1].Node), c.node(rows[2].Node)
	c.expectRejected("has a replica of db already", "volume", "move", "db.2", third.ID)
	c.drainAndWait(second) // db/2 stays, and stops
	c.awaitHealthy("db", 2, c.others(second)...)
	if out := c.ctl("drain", third.ID, "--deadline", "1ms"); !strings.Contains(out, "db/3 keeps running") {
		t.Errorf("the second drain printed %q, want it to say that db/3 keeps running", out)
	}
	c.ctl("undrain", third.ID)
	c.ctl("undrain", second.ID)
	ask(2, "existing")
	ask(3, "new")

	c.must(os.RemoveAll(filepath.Join(third.VolumeDir(), "db.3")))
	c.awaitOutput("orchctl volume move db.3 "+third.ID+" --abandon-data", "status")
	c.apply(strings.Replace(peersSpec, "scope: replica", "scope: replica, if_lost: begin", 1))
	ask(3, "lost")
	c.awaitHealthy("db", 3)
}
