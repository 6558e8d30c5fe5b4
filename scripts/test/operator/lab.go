package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// setUpCluster runs on the first machine. The access keys are those of the lab's S3 server.
const setUpCluster = `set -e
orchctl service rm --yes acts || true
tar -cC /opt app | docker import - ` + goodImage + `
tar -cC /opt app | docker import -c 'ENV CRASH=1' - ` + crashingImage + `
orchctl push ` + goodImage + `; orchctl push ` + crashingImage + `
export AWS_ACCESS_KEY_ID=ASIALAB AWS_SECRET_ACCESS_KEY=a-secret-of-the-lab
orchctl backup init "s3://lab-snapshots/backups?region=us-east-1&endpoint=$AWS_ENDPOINT_URL_S3" --yes --export=false
for project in %s; do
	orchctl project create $project --preview-domain $project.example.net --preview-data --preview-auth %s
done`

// setUp deploys the projects on machines that are booting.
func (o *operator) setUp(dir string) error {
	app := filepath.Join(dir, "app")
	defer os.Remove(app)
	build := exec.CommandContext(o.ctx, "go", "build", "-ldflags", "-s -w", "-o", app, "./scripts/test/operator/app")
	build.Env = testutil.StaticBuildEnv()
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", build, err, out)
	}
	ctx, cancel := context.WithTimeout(o.ctx, 4*patience)
	defer cancel()
	if err := o.WaitForCluster(ctx); err != nil {
		return err
	}
	// orchaws would deploy acts, and join or remove nodes behind the operator's back.
	for _, m := range o.Machines {
		if _, err := m.Exec(ctx, "systemctl disable -q --now orchaws"); err != nil {
			return err
		}
		if _, err := testcluster.Docker(ctx, "update", "--restart", "always", m.Name); err != nil { // for reboots
			return err
		}
	}
	err := machines.CopyFile(ctx, app, o.Machines[0].Name, "/opt/app")
	if err = errors.Join(err, o.WaitForCluster(ctx)); err != nil {
		return err
	}
	for _, m := range o.Machines { // from here on, orch has to sync what it needs after a power cut
		if err := m.Sync(ctx); err != nil {
			return err
		}
	}
	if _, err := o.Machines[0].Exec(ctx, fmt.Sprintf(setUpCluster, strings.Join(projects, " "), o.HostIP())); err != nil {
		return err
	}
	if err := o.waitUntilSettled(); err != nil { // applies the missing services
		return err
	}
	for i := range o.Machines {
		action{operator: o, owner: i}.saveSnapshot()
	}
	return nil
}

// saveLogs writes each machine's journal and events, and the list of processes, into a directory.
func (o *operator) saveLogs(dir string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(o.ctx), 2*time.Minute)
	defer cancel()
	var processes strings.Builder
	for _, p := range o.listProcesses() {
		fmt.Fprintln(&processes, p)
	}
	errs := []error{os.WriteFile(filepath.Join(dir, "processes.log"), []byte(processes.String()), 0o644)}
	for _, m := range o.Machines {
		out, err := m.Exec(ctx, "journalctl --no-pager -o short-precise; orchctl events -o wide; orchctl status; orchctl ps -o wide; true")
		errs = append(errs, err, os.WriteFile(filepath.Join(dir, m.Instance+".log"), []byte(out), 0o644))
	}
	return errors.Join(errs...)
}
