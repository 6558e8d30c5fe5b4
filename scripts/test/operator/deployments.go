package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// promotedImage is never built or pushed, so only --images-from can give this name an image.
const promotedImage = "soak:promoted"

// onProject runs orchctl for all services of the step's project.
func (a action) onProject(op, args string) *command {
	return a.orchctl(op, a.project, "-p "+a.project+" "+args)
}

func (a action) newVersion() string { return fmt.Sprint(a.versions.Add(1)) }

func (a action) history() (list []api.DeploymentInfo, err error) {
	err = a.get(a.machine(a.via), "projects/"+a.project+"/deployments", &list)
	return list, err
}

// findDeployment returns the latest deployment that matches, or the zero value.
func (a action) findDeployment(match func(api.DeploymentInfo) bool) (api.DeploymentInfo, error) {
	list, err := a.history()
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i], nil
	}
	return api.DeploymentInfo{}, err
}

// rollBackProject lets the cluster choose the deployment, or with node 1 or 2 goes back that many.
func (a action) rollBackProject() {
	to := ""
	if list, _ := a.history(); a.node > 0 && a.node < len(list) {
		to = fmt.Sprint(" --to ", list[a.node].Number)
	}
	c := a.onProject("rollback-project", "rollback --yes"+to+wait)
	a.claim(c, updatesAndStops, func() error {
		number := c.find(`project \S+ (?:to|already has the revisions of) deployment (\d+)`)
		d, err := a.findDeployment(func(d api.DeploymentInfo) bool { return fmt.Sprint(d.Number) == number })
		if d.Outcome != fsm.Good { // its services may have had other revisions than those that it made
			return errors.Join(errUnreadable, err)
		}
		for name, revision := range d.Revisions {
			err = errors.Join(err, a.on(strings.TrimPrefix(name, a.project+"-")).runsRevision(c, fmt.Sprint(revision)))
		}
		migrates := func(p process) bool {
			return p.Project == a.project && p.Role == "migrate" && p.Started.After(c.start)
		}
		if a.ranBy(c.end, migrates) {
			return errors.New("a migration has run")
		}
		return err
	})
}

// applyWithCheckpoint migrates the database. It requires the checkpoint, because a volume that is stopped for a copy
// gets none by default. The deployment's reason is the version.
func (a action) applyWithCheckpoint() (c *command, version string) {
	a, version = a.on("db"), a.newVersion()
	spec := strings.Replace(a.spec(goodImage, version, true), "backup: {", "backup: {checkpoint: required, ", 1)
	c = a.onService("apply-checkpoint", "apply --yes --why "+version+wait+" -f - <<END\n"+spec+"END")
	a.claim(c, updatesAndStops, func() error {
		d, err := a.findDeployment(func(d api.DeploymentInfo) bool { return d.Why == version })
		switch {
		case err != nil:
			return err
		case d.Checkpoint == nil:
			return fmt.Errorf("the history has no checkpoint: %+v", d)
		case a.ranBy(d.Checkpoint.At, func(p process) bool { return p.Version == version }):
			return fmt.Errorf("the new version ran before checkpoint %s", d.Checkpoint.Name)
		}
		return a.runsVersion(c, version, true)
	})
	return c, version
}

// rollBackData migrates the database, returns to the data from before, and with node 1 or 2 undoes that. Ctrl-C is
// for the rollback, which is then repeated on another machine. checkRows accounts for the rows of other versions.
func (a action) rollBackData() {
	a = a.on("db")
	first, version := a.next().applyWithCheckpoint()
	d, _ := a.findDeployment(func(d api.DeploymentInfo) bool { return d.Why == version })
	if first.code != 0 || d.Checkpoint == nil {
		return
	}
	a = a.after(first)
	rollBack := func(a action, to any) *command { return a.onProject("rollback-data", fmt.Sprint(withData, to, wait)) }
	c := rollBack(a, d.Number-1)
	if c.code != 0 && a.limit > 0 {
		a.via++
		c = rollBack(a.next(), d.Number-1)
	}
	undoneBy := slices.Concat(updatesAndStops, []string{"restore"})
	a.claim(c, undoneBy, func() error {
		present, _, err := a.rowsOfVersion(version)
		if present > 0 {
			return fmt.Errorf("the restored data have %d rows of version %s", present, version)
		}
		return errors.Join(err, a.runsOnly(c, func(p process) bool { return p.Version != version }))
	})
	if c.code != 0 || a.node == 0 {
		return
	}
	undo := rollBack(a.next(), c.find(`--to (\d+)[^']*' undoes this rollback`))
	a.claim(undo, undoneBy, func() error {
		_, missing, err := a.rowsOfVersion(version)
		if missing > 0 {
			return fmt.Errorf("%d rows of version %s have not returned", missing, version)
		}
		return errors.Join(err, a.runsVersion(undo, version, false))
	})
}

// withData is followed by the number of a deployment.
const withData = "rollback --yes --with-data --to "

// rowsOfVersion counts the rows that a version has acknowledged, by whether the database has them now.
func (a action) rowsOfVersion(version string) (present, missing int, err error) {
	a.mu.Lock()
	rows := slices.DeleteFunc(slices.Clone(a.rows[a.project]), func(r row) bool { return r.writer.Version != version })
	a.mu.Unlock()
	file, err := a.readRows(a.machine(a.via), a.project)
	if err != nil {
		return 0, 0, errors.Join(errUnreadable, err)
	}
	kept, lost := findLostRows(rows, file, nil)
	return len(kept), len(lost), nil
}

// finishDataRollback repeats an unfinished rollback with data. Its wait is short, because the rollback may need
// another repair first.
func (a action) finishDataRollback() {
	if list, _ := a.history(); len(list) > 0 && list[0].Progress != "" {
		a.onProject("rollback-data", fmt.Sprint(withData, list[0].To, " --wait 20s"))
	}
}

// rehearse runs apply with the flag rehearse or rehearse-first. It takes the project whose database is paused for
// a copy, because the other one's rehearsals are refused.
func (a action) rehearse(flag string) {
	a.project = projects[slices.IndexFunc(projects, func(p string) bool { return a.quiesce(p) == "pause" })]
	version := a.newVersion()
	c := a.onService(flag, "apply --yes --"+flag+wait+" -f - <<END\n"+a.spec(goodImage, version, true)+"END")
	if flag == "rehearse-first" {
		a.claim(c, updatesAndStops, func() error { return a.runsVersion(c, version, true) })
		return
	}
	a.claim(c, nil, func() error {
		if a.ranBy(time.Now(), func(p process) bool { return p.Version == version }) {
			return errors.New("the version has run outside the rehearsal")
		}
		return nil
	})
}

// promote deploys the image of the other project's web service. Only a Compose file can do that.
func (a action) promote() {
	a = a.on("web")
	version, other := a.newVersion(), projects[1-slices.Index(projects, a.project)]
	file := "services:\n web:\n  build: .\n  image: " + promotedImage + "\n  restart: always\n"
	file += "  x-orch:\n   container_port: 8000\n"
	for line := range strings.Lines(a.spec(promotedImage, version, false)) {
		file += "   " + line
	}
	c := a.onService("promote", "apply --yes --images-from "+other+wait+" -f - <<END\n"+file+"END")
	a.claim(c, updatesAndStops, func() error { return a.runsVersion(c, version, false) })
}

// runRevision runs a command in the newest revision, or in one of the two before it.
func (a action) runRevision() {
	v, _ := a.overview(a.machine(a.via)) // without it, revision 1 will do
	revision := fmt.Sprint(max(1, int(v.Services[a.name()].Revision)-a.node))
	c := a.onService("run", "run --revision "+revision+" $S -- /app version")
	a.claim(c, []string{"remove"}, func() error {
		version, err := a.versionOf(c, revision)
		if got := c.find(`(?m)^version (\d+)`); err == nil && got != version {
			return fmt.Errorf("it ran version %q, not %s", got, version)
		}
		return err
	})
}

func (a action) setShare(percent int, lowPriority bool) {
	args := fmt.Sprintf("project set %s --max-share %d%% --low-priority=%t", a.project, percent, lowPriority)
	c := a.orchctl("project-set", a.project, args)
	a.claim(c, []string{"project-set", "snapshot-restore"}, func() error {
		var all []api.ProjectInfo
		err := a.get(c.via, "projects", &all)
		if err == nil && !slices.ContainsFunc(all, func(p api.ProjectInfo) bool {
			return p.Name == a.project && p.MaxShare == percent && p.LowPriority == lowPriority
		}) {
			return fmt.Errorf("the projects are %+v", all)
		}
		return err
	})
}

// inspect runs the commands that only read. Those for a project must show nothing of the other.
func (a action) inspect() {
	other := projects[1-slices.Index(projects, a.project)]
	read := func(op, args, want string) {
		c := a.onProject(op, args)
		a.claim(c, []string{"remove"}, func() error {
			if c.find("("+want+")") == "" || c.find(`\b(`+other+`-(?:db|web))\b`) != "" {
				return fmt.Errorf("it printed:\n%s", c.output)
			}
			return nil
		})
	}
	read("history", "history", a.project+"-(?:db|web)")
	read("stats", "stats --since 10m", a.name())
	read("requests", "requests --since 10m", a.project)
	read("status", "status --check --requests", "healthy: ")
}
