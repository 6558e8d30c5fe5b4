package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// siteFile takes the name of the project and an image.
const siteFile = `name: %s
services:
  %[1]s-site:
    image: %s
    expose: [8000]
    x-orch: {hosts: [%[1]s.test], rollout: {steady: 1s, healthy_within: 5m}}
`

const migratingWeb = `x-orch:
      hosts: [web.test]
      before: [/notes, add, migrated]
      rollout: {steady: 1s, healthy_within: 5m}`

// projectDashboard is Chromium on a cluster with the projects shop, blog and wiki.
type projectDashboard struct {
	*cluster
	b *browser
}

// TestDashboardProjects undoes a release and its migration from the project's page, as users of each role.
func TestDashboardProjects(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the volumes")
	}
	runParallel(t)
	d := projectDashboard{b: startBrowser(t), cluster: newVolumeCluster(t, 2, testdataImage(t, "notes"))}
	d.b.patience = volumeWait
	d.deployProjects()

	d.logIn("reader", "read")
	d.readProjects()

	d.logIn("developer", "deploy", "--project", "shop")
	d.openProject("blog")
	d.b.waitForText("main", "No such project")
	d.openProject("shop")
	d.rollBackCode()
	d.setAndUnsetVariable()

	d.logIn("owner", "admin", "--project", "shop")
	d.openProject("shop")
	d.rollBackData()
	d.b.expectNoErrors(true)
}

func (d projectDashboard) deployProjects() {
	dir := d.t.TempDir()
	repository := testutil.ResticRepository(d.t, filepath.Join(dir, "repository"))
	password := filepath.Join(dir, "password")
	d.must(os.WriteFile(password, []byte(testutil.ResticPassword), 0o600))
	d.ctl("backup", "init", repository, "--password-file", password)

	d.ctl("project", "create", "wiki", "--preview-domain", "test", "--preview-auth", "none")
	d.ctl("preview", "up", "pr-1", "-f", d.commitSite("wiki"))
	d.ctl("apply", "--yes", "-f", d.commitSite("blog"), "--wait", "5m")
	d.ctl("down", "-p", "blog", "--yes")

	d.ctl("project", "create", "shop", "--host", "web.test")
	_, err := d.release("one", workingWeb, "--wait", "5m")
	d.must(err)
	d.addNote("web", "before")
	_, err = d.release("two", migratingWeb, "--wait", "5m")
	d.must(err)
	d.wantNotes("web", "before", "migrated")
}

// commitSite returns a Compose file in a Git repository, whose commit has markup as its subject.
func (d projectDashboard) commitSite(project string) string {
	file := filepath.Join(d.t.TempDir(), "compose.yaml")
	d.must(os.WriteFile(file, fmt.Appendf(nil, siteFile, project, d.image), 0o600))
	options := []string{"-C", filepath.Dir(file), "-c", "user.name=test", "-c", "user.email=test@example.test"}
	for _, args := range [][]string{{"init"}, {"add", "."}, {"commit", "--no-gpg-sign", "-m", dashboardMarkup}} {
		d.must(exec.Command("git", append(options, args...)...).Run())
	}
	return file
}

func (d projectDashboard) logIn(name, role string, flags ...string) {
	d.b.load(startDashboard(d.t, d.ctx, d.via, name, role, flags...))
	d.b.waitFor("document.body.dataset.state === 'live'")
}

func (d projectDashboard) openProject(name string) {
	d.b.waitFor("location.hash = '#/projects/%s'", name)
	d.b.waitForText("h1", name)
}

func (d projectDashboard) readProjects() {
	b := d.b
	b.waitFor("location.hash = '#/projects'")
	b.waitFor("[...document.querySelectorAll('tbody a')].map(a => a.textContent).join() === 'blog,shop,wiki'")
	b.press("j\r")
	b.waitForText("[data-deployment='1'] strong", dashboardMarkup)
	b.waitForText("[data-deployment='1'] .way-back", "none: ")
	b.waitFor("!document.querySelector('#injected')")

	d.openProject("wiki")
	b.waitForText("main li", "pr-1")

	d.openProject("shop")
	b.waitFor("location.hash += '?range=1h'")
	b.waitForText("a[href='http://web.test']", "web.test")
	b.waitForText("main", "is protected by a checkpoint. No checkpoint covers host mounts")
	b.waitForText("main", "Newest backup")
	b.waitForText("[data-deployment='1'] .way-back", "code and data")
	b.waitFor("document.querySelector('.chart').querySelectorAll('.marker.deploy').length === 2")
	b.waitFor("!document.querySelector('[data-action], .no-data')")
	b.expectFitsPhone()
}

func (d projectDashboard) rollBackCode() {
	b := d.b
	b.waitForText("[data-deployment='1']", "needs the admin role")
	b.waitFor("!document.querySelector('[data-action=data-rollback]')")
	b.activate("[data-deployment='1'] [data-action=project-rollback]")
	b.waitForText("dialog .notice.warn", "ran a migration")
	b.waitForText("dialog .command", "orchctl rollback -p shop --to 1")
	b.activate("dialog [data-confirm]")
	b.waitForText("dialog .notice.good", "back at deployment 1")
	d.wantVariable("VERSION", "one")
	d.wantNotes("web", "before", "migrated")
	b.press("\r") // the focus is on Close
	b.waitFor("!document.querySelector('dialog')")
	b.waitForText("[data-deployment='2'] .badge", "rolled back by 3")
	b.waitForText("[data-deployment='2'] [data-action=project-rollback]", "Undo the rollback")
}

func (d projectDashboard) setAndUnsetVariable() {
	b := d.b
	b.waitFor(`(plain => window.fetch = async (...args) => {
		const response = await plain(...args);
		window.received += await response.clone().text();
		return response;
	})(window.fetch)`)
	b.activate("header [data-action=env-set]")
	b.waitFor("document.activeElement.name === 'variable'")
	b.press("VERSION\ts3cret <i>\rline two\t\t ") // the second checkbox is worker
	b.waitForText("dialog", "overrides the value in the file")
	b.expectFitsPhone()
	b.activate("dialog [data-confirm]")
	b.waitForText("[data-variable=VERSION]", "by developer")
	b.waitForText("[data-deployment='4'] .badge", "good")
	d.wantVariable("VERSION", "s3cret <i>\nline two")

	b.activate("[data-variable=VERSION] [data-action=env-set]")
	b.waitForText("dialog", "Its present value in shop-worker")
	b.waitFor("document.querySelector('textarea').value === ''")
	b.activate("dialog [data-close]")
	b.waitFor("!document.querySelector('dialog')")

	b.activate("[data-variable=VERSION] [data-action=env-unset]")
	b.activate("dialog [data-confirm]")
	b.waitForText("[data-deployment='5'] .badge", "good")
	b.waitFor("!document.querySelector('[data-variable]')")
	d.wantVariable("VERSION", "one")
	b.waitFor("received.includes('VERSION') && !/s3cret|blog|wiki/.test(JSON.stringify(%s))",
		"[received, document.body.innerHTML, localStorage, sessionStorage, location.href]")
}

func (d projectDashboard) wantVariable(name, value string) {
	d.t.Helper()
	d.awaitOutput(name+"="+value+".", strings.Fields("exec -p shop worker -- /notes env "+name)...)
}

func (d projectDashboard) rollBackData() {
	b := d.b
	testutil.WaitFor(d.t, "the checkpoint is stored", func() bool {
		all := d.deployments()
		return all[len(all)-2].Checkpoint.Status == "stored"
	})
	b.activate("[data-deployment='1'] [data-action=data-rollback]")
	b.waitForText("dialog", "set aside in a checkpoint")
	b.expectFitsPhone()
	b.press("sho\r")
	b.waitFor("document.activeElement.value === 'sho' && document.querySelector('[data-confirm]').disabled")
	b.press("p")
	b.activate("dialog [data-confirm]")
	b.waitForText("dialog .notice.good", "back at deployment 1")
	b.waitForText("dialog", "undoes this rollback")
	b.waitForText("[data-deployment='6']", "Rollback to 1 with data")
	d.wantNotes("web", "before")

	b.activate("dialog [data-close]")
	b.waitFor("!document.querySelector('dialog')")
	setAside := d.deployments()[0].Checkpoint.Name
	b.waitForText("[data-deployment='5'] .way-back", setAside)
	b.waitForText("[data-deployment='5'] [data-action=data-rollback]", "Undo")
	b.expectFitsPhone()
	b.activate("[data-deployment='5'] [data-action=data-rollback]")
	b.waitForText("dialog", "Undo the rollback: return shop to deployment 5 with its data")
	b.waitForText("dialog", setAside)
}
