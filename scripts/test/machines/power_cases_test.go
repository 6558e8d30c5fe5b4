package machines_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// powerCase is an operation of `make chaos-power`. run prepares it, interrupts it once, and checks the result.
type powerCase struct {
	name  string
	run   func(*powerCut)
	setUp func(*powerLab) // optional; before the first cut
}

// The repository comes late, because `volume backup` then waits for the upload, long after the standby copy.
// PostgreSQL comes last, because it slows every boot.
var powerCases = []powerCase{
	{"push", (*powerCut).push, nil},
	{"transfer", (*powerCut).transfer, nil},
	{"pull", (*powerCut).pull, (*powerLab).startRegistry},
	{"deploy", (*powerCut).firstDeploy, nil},
	{"restart", (*powerCut).restartContainers, nil},
	{"update", (*powerCut).update, nil},
	{"move", (*powerCut).move, nil},
	{"standby", (*powerCut).standbyCopy, nil},
	{"restore", (*powerCut).automaticRestore, nil},
	{"rollback", (*powerCut).rollbackWithData, (*powerLab).createRepository},
	{"postgres", (*powerCut).commitRows, (*powerLab).startPostgres},
}

func (c *powerCut) push() {
	image := c.buildImage(c.Name, 1)
	c.interruptCommand("push", image.name)
	c.shell("docker rmi $0", image.name) // or apply would push it again
	c.orchctl(c.applyArgs(image, 3, "")...)
	c.checkContainers(image, 3)
}

// transfer deploys an image that only one node has.
func (c *powerCut) transfer() {
	image := c.buildImage(c.Name, 1)
	c.shell("docker save $0 | docker exec -i $1 docker load; docker rmi $0", image.name, c.via.Name)
	c.must(c.via.Sync(c.ctx))
	c.interruptCommand(c.applyArgs(image, 3, "")...)
	c.checkContainers(image, 3)
}

func (c *powerCut) pull() {
	image := c.buildImage(c.lab.registryFromHost, 1)
	c.shell("docker push -q $0; docker rmi $0", image.name)
	image.name = c.lab.registry + "/" + c.name + ":1"
	c.interruptCommand(c.applyArgs(image, 3, "")...)
	c.checkContainers(image, 3)
}

// firstDeploy has a volume for each replica, so that every kind of disk gets one with the image's files.
func (c *powerCut) firstDeploy() {
	image := c.pushImage(1)
	c.interruptCommand(c.applyArgs(image, 3, "scope: replica")...)
	for _, replica := range c.checkContainers(image, 3) {
		c.checkDigest(replica, "/data/files", image.digest)
	}
}

// restartContainers has a cluster volume, so that its container stays on its machine. The other cases cover containers
// that lose power before they are synced.
func (c *powerCut) restartContainers() {
	image, owner := c.deployVolume("scope: cluster")
	c.waitForSuccess(owner, fmt.Sprintf(`grep -s '"service":"%s"' /var/lib/orchd/restarts/* | grep '"synced":true'`, c.name))
	c.inContainer(c.healthyReplicas(1)[0], "echo kept | dd of=/written conv=fsync 2>/dev/null; busybox sync /")

	c.interrupt(c.Machines, func(ctx context.Context) error {
		if err := c.tryOrchctl(ctx, "stop", c.name); err != nil {
			return err
		}
		return c.tryOrchctl(ctx, "start", c.name)
	})
	c.orchctl("start", c.name)

	replica := c.checkContainers(image, 1)[0]
	if got := c.inContainer(replica, "cat /written 2>&1 || true"); got != "kept" {
		c.t.Errorf("/written = %q, want what the container wrote before the power cut", got)
	}
}

func (c *powerCut) update() {
	c.deployVolume("scope: cluster")
	next := c.pushImage(2)
	data := c.writeData()
	c.whileWriting(func() { c.interruptCommand(c.applyArgs(next, 1, "scope: cluster")...) })
	c.checkVolume(next, data, time.Now())
}

func (c *powerCut) move() {
	image, owner := c.deployVolume("scope: cluster")
	target := c.pick(owner.Others())
	data := c.writeData()
	c.whileWriting(func() { c.interruptCommand("volume", "move", c.name, target.Instance, "--wait", commandWait) })
	c.checkVolume(image, data, time.Now())
	c.checkOwner(target)
}

func (c *powerCut) standbyCopy() {
	image, _ := c.deployVolume("backup: {every: 24h}")
	backup := []string{"volume", "backup", c.name, "--wait", commandWait}
	c.orchctl(backup...) // the first copy would otherwise come at any time
	data := c.writeData()
	var requested time.Time
	c.whileWriting(func() {
		requested = time.Now()
		c.interruptCommand(backup...)
	})
	c.checkVolume(image, data, time.Now())
	c.writeData()
	c.orchctl("volume", "restore", c.name, "--from", "standby", "--yes", "--wait", commandWait)
	c.checkVolume(image, data, requested)
}

// automaticRestore loses the owner, and cuts the power of the others while they restore its volume.
func (c *powerCut) automaticRestore() {
	image, owner := c.deployVolume("backup: {every: 24h}, if_lost: restore, restore_after: 30s")
	data := c.writeData()
	c.orchctl("volume", "backup", c.name, "--wait", commandWait)
	others := owner.Others()
	i := slices.IndexFunc(others, func(m *machines.Machine) bool {
		_, err := m.Exec(c.ctx, "ls /var/lib/orchd/volumes/.standby/*/*/"+c.name)
		return err == nil
	})
	if i < 0 {
		c.t.Fatal("no other machine has a standby copy")
	}
	c.via = others[i]
	await := func(condition string) string {
		return "cd /var/lib/orchd/volumes; until " + condition + "; do sleep 0.02; done"
	}
	restored := "test -d " + c.name
	c.must(owner.Kill(c.ctx))
	c.output(c.via, await(restored+" || compgen -G '.incoming/*'"))
	c.interrupt(others, func(ctx context.Context) error {
		_, err := c.via.Exec(ctx, await(restored))
		return err
	})
	c.output(c.via, await(restored))
	c.whileWriting(func() {
		c.must(owner.Start(c.ctx))
		c.waitForCluster()
	})
	c.checkVolume(image, data, time.Now())
	c.checkOwner(c.via)
}

// rollbackWithData also undoes the rollback, which must have kept the data that it set aside.
func (c *powerCut) rollbackWithData() {
	const volume = "backup: {every: 24h, checkpoint: required}"
	first, _ := c.deployVolume(volume)
	firstData := c.writeData()
	second := c.pushImage(2)
	c.orchctl(c.applyArgs(second, 1, volume)...)
	secondData := c.writeData()
	c.interruptCommand("rollback", "-p", c.name, "--with-data", "--to", "1", "--yes")
	c.checkVolume(first, firstData, time.Now())
	c.orchctl("rollback", "-p", c.name, "--with-data", "--to", "2", "--yes")
	c.checkVolume(second, secondData, time.Now())
}

func (l *powerLab) startPostgres() {
	m := l.Machines[0]
	l.runOn(m, postgresCommand+" start --image "+l.loadPostgresImage(m))
	l.runOn(m, "{ orchctl get db; echo 'public_port: 5432'; } | orchctl apply -f - --yes --wait 0")
	address, err := url.Parse(l.output(m, postgresCommand+" url"))
	l.must(err)
	l.database = &databaseClient{url: address}
	l.withTimeout(cutTimeout).waitFor(func() error { return l.database.createTable(l.ctx, m.IP) })
}

// commitRows checks the rows of the earlier cuts too.
func (c *powerCut) commitRows() {
	client := c.lab.database
	ctx, cancel := context.WithCancel(c.ctx)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for _, m := range c.Machines {
		writers.Go(func() { client.writeRows(ctx, m.IP) })
	}
	commit := func(ctx context.Context) error { return waitForAcks(ctx, &client.rows, 30) }
	c.must(commit(ctx))
	c.interrupt(c.Machines, commit)
	c.must(commit(ctx))
	c.waitForSuccess(c.via, postgresCommand+` psql --superuser -XAtc "SELECT count(*) = 2 AND bool_or(sync_state = 'sync')
		FROM pg_stat_replication WHERE state = 'streaming'" | grep -x t`)
	var lost []int64
	c.waitFor(func() (err error) {
		lost, err = client.lostRows(ctx, c.via.IP)
		return err
	})
	if len(lost) > 0 {
		c.t.Errorf("acknowledged rows are lost: %v", lost)
	}
	c.logProgress(fmt.Sprintf("checked %d rows", len(client.rows.since(time.Time{}))))
}

// waitForAcks waits until n more writes are acknowledged.
func waitForAcks(ctx context.Context, log *ackLog, n int) error {
	start := time.Now()
	return testcluster.Poll(ctx, 20*time.Millisecond, func() error {
		if len(log.since(start)) < n {
			return errors.New("writes are not acknowledged")
		}
		return nil
	})
}
