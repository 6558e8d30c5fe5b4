package main

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// These scripts make a volume go back in time, as a provider's snapshot does. Each stop and start of orchd raises the
// count, so that the saved marker is behind.
const (
	saveVolume = `cat $PROJECT-data/rows >/run/saved-rows
cat .markers/$PROJECT-data >/run/saved-marker
systemctl restart orchd`
	revertVolume = `systemctl stop orchd
docker ps -q --filter label=orch.service=$PROJECT-db | xargs -r docker kill || true # a job may just have ended
cat /run/saved-rows >$PROJECT-data/rows
cat /run/saved-marker >.markers/$PROJECT-data
sync -f .`
)

// rewindVolume makes the project's volume go back in time, and checks that it is not served. It runs before the steps
// of its round, because under a fault the node may skip the count, and then promises nothing.
func (a action) rewindVolume() error {
	run := func(script string) error {
		_, err := a.machine(0).Exec(a.ctx, fmt.Sprintf("set -e; cd %s; PROJECT=%s\n%s", volumeDir, a.project, script))
		return err
	}
	saved := time.Now()
	if err := run(saveVolume); err != nil {
		return err
	}
	if err := a.waitUntilSettled(); err != nil {
		return err
	}
	err := run(revertVolume)
	reverted := time.Now()
	a.rewinds[a.project] = []restore{{copied: saved, ended: reverted}}
	a.record("the volume of %s went back to %s on %s", a.project, clock(saved), a.machine(0).Instance)
	if err := errors.Join(err, run("systemctl start orchd")); err != nil {
		return err
	}
	if err := a.poll(a.checkOutdated); err != nil {
		return err
	}
	a.sleep(5 * time.Second) // for a container that should not start
	if a.ranBy(time.Now(), func(p process) bool { return p.Service == a.project+"-db" && p.Started.After(reverted) }) {
		return errors.New("a container has started on the older data")
	}
	a.count("volumes that went back in time", 1)
	return nil
}

func (a action) checkOutdated() error {
	v, err := a.volume(a.machine(a.via), a.project)
	if err == nil && !v.Outdated {
		return fmt.Errorf("the volume is not reported as outdated: %s", v.Message)
	}
	return err
}

// awaitsAccept reports whether the volume went back in time, and no accept has succeeded since.
func (a action) awaitsAccept() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.rewinds[a.project]) > 0 && !slices.ContainsFunc(a.commands, func(c *command) bool {
		succeeded := !c.end.IsZero() && c.code == 0
		return succeeded && c.op == "accept" && c.object == a.project+"-db"
	})
}

// acceptVolume follows rewindVolume. checkRows then requires every row of the older data.
func (a action) acceptVolume() {
	c := a.on("db").onService("accept", "volume accept data --yes")
	a.claim(c, nil, func() error {
		v, err := a.volume(c.via, a.project)
		if v.Outdated {
			return errors.New(v.Message)
		}
		return err
	})
}

// prepareAccept rewinds the volume for the round's first step accept. With that volume outdated, the cluster could
// not settle for a second.
func (o *operator) prepareAccept(r round, owners map[string]int) {
	o.rewinds = map[string][]restore{}
	i := slices.IndexFunc(r, func(s step) bool { return s.op == "accept" })
	if i < 0 {
		return
	}
	a := action{operator: o, step: r[i], owner: owners[r[i].project]}
	if err := a.rewindVolume(); err != nil {
		o.fail("a volume that went back in time", "%s: %v", a.project, err)
	}
}
