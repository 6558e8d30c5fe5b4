package machines_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const (
	// storageHost is the SFTP server, which outlives the cluster. It is the lab's machine without Docker.
	storageHost   = "n2"
	repositoryDir = "~guest/orch"
	// repositoryAccess needs only the files in /kept, which are all that the user still has after the loss.
	repositoryAccess = "sftp://guest@$(cat /kept/address)/orch --ssh-key /kept/key --known-hosts /kept/known_hosts"
	restoreCommand   = "orchctl backup restore " + repositoryAccess + " --password-file /kept/password --yes"
)

var (
	oldHosts, newHosts = []string{"n1", "n3", "n4"}, []string{"n5", "n6", "n7"}
	// journals are the projects that run testdata/journal: blog is open, and shop is isolated.
	journals = []string{"blog", "shop"}
)

// lossScenario is the bare machines of two clusters, a storage server and a client.
type lossScenario struct {
	*bareScenario
	// pages has what each project served before the loss.
	pages map[string]string
}

// TestTotalLoss destroys all machines of a cluster, and the directories and images of its projects. One
// command brings the projects back on new machines, although it is killed in each phase, and one more
// the databases.
func TestTotalLoss(t *testing.T) {
	deb := testutil.ProofPackage(t)
	s := &lossScenario{newBareScenario(t, "loss", deb, len(oldHosts)+len(newHosts)+1), map[string]string{}}
	s.setUp(oldHosts...)
	s.run(oldHosts[0], postgresCommand+" start --image "+s.loadPostgresImage(s.machine(oldHosts[0])))
	s.deployJournals()
	s.logProgress("two projects run on the replicated PostgreSQL")

	s.backUp()
	s.checkExportsLackKeys()
	s.logProgress("everything is backed up")

	s.run("client", "rm -r ~/.config/orch") // the login at the old cluster
	s.setUp(newHosts[0])                    // enough for the refusal
	s.run("client", "if "+restoreCommand+"; then exit 1; fi", "still answers at")
	s.destroy()
	files := s.repositoryFiles()
	s.setUp(newHosts...)
	s.logProgress("the cluster is destroyed, and an empty one is set up")

	if testutil.ProofCase() != "uninterrupted" {
		s.interruptRestore(files)
	}
	s.logProgress("the restore begins")
	out := s.run("client", "if "+restoreCommand+"; then exit 1; fi", // the database awaits its dump
		"The restore has ended", "blog.example.com, shop.example.com", "grant ci --role deploy --project shop\n",
		"not everything is back (still stopped: ")
	s.logProgress("the restore has ended")
	s.run("client", s.printedCommand(out, "orchctl postgres recover"), "All databases of the backup are recovered")
	s.logProgress("the databases are recovered")

	s.checkJournals(newHosts)
	s.run("client", s.printedCommand(out, "orchctl grant ci --role deploy")+" --out /tmp/ci.bundle")
	s.checkNewCluster()
	s.logProgress("both projects work, and the new cluster stores its own backups")
}

// setUp makes a cluster with the slowest timings, because its machines share one host's cores and disk.
func (s *lossScenario) setUp(hosts ...string) {
	for _, host := range hosts {
		s.run(host, `test -e /etc/default/orchd || echo 'ORCHD_OPTS="--profile wan"' >/etc/default/orchd`)
	}
	s.run("client", "orchctl setup --wait 10m root@"+strings.Join(hosts, " root@"), fmt.Sprintf("has %d node", len(hosts)))
}

// printedCommand returns the only command with that beginning in the output of a restore.
func (s *lossScenario) printedCommand(out, pattern string) string {
	s.t.Helper()
	found := regexp.MustCompile(`(?m)^ +(`+pattern+` .*)$`).FindAllStringSubmatch(out, -1)
	if len(found) != 1 {
		s.t.Fatalf("commands that match %q = %q, want one", pattern, found)
	}
	return found[0][1]
}

// createJournal makes the directory of the project $p. Its certificate is also in /visitor, for curl.
const createJournal = `cp -r /projects/journal /projects/$p; cd /projects/$p; mkdir config uploads
printf "image of $p" >edition; printf "token of $p" >token; printf "config of $p" >config/site.conf
url=$(ssh n1 ` + postgresCommand + ` create $p --project $p)
printf '%s\n' "DATABASE_URL=$url" "API_KEY=key-of-$p" HOST=$p.example.com >.env
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=$p.example.com \
  -addext subjectAltName=DNS:$p.example.com -keyout key.pem -out /visitor/$p.pem
orchctl cert put /visitor/$p.pem key.pem
`

func (s *lossScenario) deployJournals() {
	dir := s.t.TempDir()
	s.must(os.CopyFS(dir, os.DirFS("testdata/journal")))
	build := exec.CommandContext(s.ctx, "go", "build", "-ldflags=-s", "-o", dir, "./testdata/journal")
	build.Env = testutil.StaticBuildEnv()
	if out, err := build.CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	s.run("client", "mkdir /projects /visitor; orchctl project create shop --host shop.example.com")
	_, err := testcluster.Docker(s.ctx, "cp", dir, s.Client+":/projects/journal")
	s.must(err)
	s.run("n1", testcluster.OpenProjectCommand(testcluster.PackagedSocket, "blog"))
	s.run("client", "p=blog; "+createJournal+"orchctl apply --yes --wait 10m")
	s.run("client", "p=shop; "+createJournal+`echo 'services: {web: {x-orch: {before: [/journal, migrate]}}}' >compose.override.yaml
orchctl apply --yes --wait 10m
orchctl grant ci --role deploy --project shop --out ci.bundle`)
	// No service uses this image, so it is the last thing that a restore reads.
	s.run("client", "cd /projects/journal; printf tool >edition; docker build -q -t tool:1 .; orchctl push tool:1")

	for _, p := range journals {
		s.eventually("client", visit(p, oldHosts[0]))
		s.pages[p] = s.run("client", visit(p, oldHosts[0])+" -d entry=entry-of-"+p, "API_KEY: key-of-"+p, "/edition: image of "+p, "/token: token of "+p,
			"/site.conf: config of "+p, "/store/entry: entry-of-"+p, "/uploads/entry: entry-of-"+p, "database: "+p+" has entry-of-"+p+"\n")
	}
	s.checkJournals(oldHosts)
}

// visit returns a command that gets a project's page through a machine, and trusts only the project's certificate.
func visit(project, host string) string {
	return fmt.Sprintf("curl -fsS -m 120 --cacert /visitor/%[1]s.pem --connect-to ::%[2]s: https://%[1]s.example.com/", project, host)
}

// checkJournals checks that each project's service and job see what they saw before the loss.
func (s *lossScenario) checkJournals(hosts []string) {
	s.t.Helper()
	for _, p := range journals {
		for _, host := range hosts {
			if page := s.eventually("client", visit(p, host)); page != s.pages[p] {
				s.t.Errorf("page of %s through %s = %q, want %q", p, host, page, s.pages[p])
			}
		}
		s.run("client", "export ORCH_PROJECT="+p+"; orchctl job ls; orchctl job run web/report; orchctl job logs web/report",
			append(strings.Split(s.pages[p], "\n"), "@yearly")...)
	}
}

func (s *lossScenario) backUp() {
	s.run("client", `mkdir /kept; cd /kept; echo `+s.machine(storageHost).IP+` >address
ssh-keygen -q -t ed25519 -N '' -f key; ssh `+storageHost+` tee -a /etc/ssh/authorized_keys <key.pub; ssh-keyscan -f address >known_hosts
orchctl backup init `+repositoryAccess+` >/tmp/init; grep -v ^Password: /tmp/init; sed -n 's/^Password: //p' /tmp/init >password
scp password `+storageHost+`:/srv/password`, "opens the services' secrets")
	s.run("client", "orchctl backup now", "the export is stored", "volume store", "volume shop-store", "volume postgres-databases")
	s.eventually("client", "orchctl backup status")
}

// restic reads the repository on the storage server, and writes nothing.
const restic = "restic --no-cache --no-lock -r " + repositoryDir + " -p /srv/password "

func (s *lossScenario) destroy() {
	for _, host := range oldHosts {
		_, err := testcluster.Docker(s.ctx, "rm", "-fv", s.machine(host).Name)
		s.must(err)
	}
	s.run("client", `rm -r /projects; docker system prune --all --force >/dev/null; test -z "$(docker images -aq)"`)
}

// checkNewCluster checks that the restored cluster takes writes, and protects them.
func (s *lossScenario) checkNewCluster() {
	for _, p := range journals {
		s.run("client", visit(p, newHosts[2])+" -d entry=new", "/store/entry: new", "database: "+p+" has entry-of-"+p+", new\n")
	}
	s.run("client", "orchctl images", "tool:1")
	s.run("client", `orchctl project ls | grep '^shop .*isolated'; orchctl project ls | grep '^blog .*open'`)
	s.run("client", restoreCommand, "Nothing was changed")
	s.run("client", "orchctl backup now", "the export is stored")
	cluster := strings.TrimSpace(s.run("client", `orchctl status -o json | grep -oP '"cluster_id": *"\K[^"]+'`))
	s.run(storageHost, restic+"snapshots --tag cluster="+cluster, "file=export.json", "volume=store", "volume=shop-store", "volume=postgres-databases")
	s.eventually("client", "orchctl backup status")
	s.eventually("client", "orchctl status --check")
}
