package main

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// newRestoredCluster returns a cluster without services whose repository has backups of these keys, and
// writes blog.yaml, shop.yaml and wiki.yaml, each with a service db and a volume store.
func newRestoredCluster(t *testing.T, stored ...string) *volumeCluster {
	c := newVolumeCluster(t)
	c.key = make([]byte, 32)
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		key, isList := strings.CutSuffix(strings.TrimPrefix(r.URL.Path, "/v1/volumes/"), "/backups")
		switch {
		case !isList:
		case slices.Contains(stored, "unreachable"):
			json.NewEncoder(w).Encode(api.VolumeBackups{Error: "the repository did not respond"})
		case slices.Contains(stored, key):
			json.NewEncoder(w).Encode(api.VolumeBackups{Backups: []api.BackupInfo{{ID: "4f1c09ab"}}})
		default:
			json.NewEncoder(w).Encode(api.VolumeBackups{})
		}
		return isList
	})
	for _, project := range []string{"blog", "shop", "wiki"} {
		writeTestFile(t, project+".yaml", "name: "+project+"\nservices: {db: {image: postgres, volumes: ['store:/data']}}\nvolumes: {store: }\n")
	}
	return c
}

// restoreAs runs the commands of a restore from a backup.
func (c *volumeCluster) restoreAs(key string, from fsm.RestoreSource) {
	record, _ := c.View().Volume(key)
	from.Backup = "4f1c09ab"
	c.commit(fsm.BeginRestore{Request: key + strings.Repeat("+", len(c.View().Restores)), Node: "n1", Volumes: []fsm.RestoredVolume{{Key: key, Epoch: record.Epoch, From: from}}})
	r, _ := c.View().RestoreOf(key)
	c.commit(fsm.ReportRestore{ID: r.ID, Node: "n1"})
	c.commit(fsm.FreezeRestore{ID: r.ID})
	c.commit(fsm.FinishRestore{ID: r.ID, Node: "n1"})
}

// restore restores volumes given as KEY, or as KEY:PROJECT for a backup of that project's store.
func (c *volumeCluster) restore(volumes ...string) {
	for _, volume := range volumes {
		from := fsm.RestoreSource{}
		if from.Key, from.Project, _ = strings.Cut(volume, ":"); from.Project != "" {
			from.NameInFile = "store"
		}
		c.restoreAs(from.Key, from)
	}
}

func wantRefusal(t *testing.T, args string, want ...string) {
	t.Helper()
	_, err := runCLI(t, strings.Fields(args)...)
	for _, text := range want {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("orchctl %s: error %v, want %q", args, err, text)
		}
	}
}

const shopFirst = "blog/blog-db:store shop/db:shop-store"

func TestRestoredVolumesReturnToTheirProjects(t *testing.T) {
	for name, restore := range map[string]func(*volumeCluster){
		"tags":  func(c *volumeCluster) { c.restore("store:blog", "shop-store:shop") },
		"twice": func(c *volumeCluster) { c.restore("store:blog", "shop-store:shop", "store:wiki", "shop-store") },
		"expected": func(c *volumeCluster) {
			c.commit(fsm.ExpectVolume{Key: "store", Project: "blog"})
			c.commit(fsm.ExpectVolume{Key: "shop-store", Project: "shop"})
			c.restore("store", "shop-store")
		},
	} {
		t.Run(name+"/open", func(t *testing.T) {
			c := newRestoredCluster(t)
			restore(c)
			wantRefusal(t, "apply -f wiki.yaml --yes", "volume store belongs to project blog")
			mustRun(t, "apply", "-f", "shop.yaml")
			mustRun(t, "apply", "-f", "blog.yaml", "--separate")
			wantServices(t, c.fakeLeader, shopFirst)
		})
		t.Run(name+"/isolated", func(t *testing.T) {
			c := newRestoredCluster(t)
			restore(c)
			isolate(t, c.fakeLeader, "blog", "shop", "wiki")
			for _, file := range []string{"wiki.yaml", "shop.yaml", "blog.yaml"} {
				mustRun(t, "apply", "-f", file)
			}
			wantServices(t, c.fakeLeader, "blog/blog-db:store shop/shop-db:shop-store wiki/wiki-db:wiki-store")
		})
	}
}

func TestRestoreLeavesOwnersAlone(t *testing.T) {
	c := newRestoredCluster(t)
	c.restoreAs("old-store", fsm.RestoreSource{Key: "store", Project: "blog", NameInFile: "store"})
	if owner, owned := c.View().VolumeOwner("old-store"); owned {
		t.Errorf("the volume of --as belongs to %q, want no owner", owner)
	}
	mustRun(t, "apply", "-f", "shop.yaml")
	c.restore("store:blog", "shop-store:shop")
	if owner, _ := c.View().VolumeOwner("store"); owner != "shop" {
		t.Errorf("store belongs to %q, want it to stay with shop", owner)
	}
	mustRun(t, "apply", "-f", "shop.yaml", "--yes")
	wantServices(t, c.fakeLeader, "shop/db:store")
}

func TestBackupsWithoutAProjectNeedAChoice(t *testing.T) {
	c := newRestoredCluster(t, "store", "shop-store")
	c.restore("store")
	wantRefusal(t, "apply -f shop.yaml --yes --separate", "orchctl volume restore shop-store")
	c.restore("shop-store", "store")
	for _, flag := range []string{"", "--yes", "--dry-run", "--adopt"} {
		wantRefusal(t, "apply -f shop.yaml "+flag, "--use-volume store=store uses", "--use-volume store=shop-store uses")
		wantRefusal(t, "apply -f blog.yaml "+flag, "also restored: shop-store", "--use-volume store=blog-store starts empty")
	}
	wantRefusal(t, "apply -f blog.yaml --use-volume store=other", "expected blog-store")
	wantServices(t, c.fakeLeader, "")
	mustRun(t, "apply", "-f", "shop.yaml", "--separate")
	mustRun(t, "apply", "-f", "blog.yaml", "--separate")
	mustRun(t, "apply", "-f", "shop.yaml", "--use-volume", "store=shop-store")
	wantRefusal(t, "apply -f shop.yaml --use-volume store=store", "already has volume shop-store")
	wantServices(t, c.fakeLeader, shopFirst)
}

func TestRestoredVolumeIsChosenAtThePrompt(t *testing.T) {
	c := newRestoredCluster(t)
	c.restore("shop-store")
	if _, err := openPseudoTerminal(t).WriteString("yes\nshop-store\n"); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, "apply -f shop.yaml", "nothing was done")
	mustRun(t, "apply", "-f", "shop.yaml")
	wantServices(t, c.fakeLeader, "shop/db:shop-store")
}

func TestOneProjectTakesItsRestoredVolumesWithoutAQuestion(t *testing.T) {
	c := newRestoredCluster(t, "store", "db-store")
	c.restore("store", "db-store")
	writeTestFile(t, "shop.yaml", "name: shop\nservices: {db: {image: postgres, volumes: ['store:/a', 'db_store:/b']}}\nvolumes: {store: , db_store: }\n")
	mustRun(t, "apply", "-f", "shop.yaml")
	wantServices(t, c.fakeLeader, "shop/db:store:db-store")
}

func TestUnreachableRepositoryIsNoAnswer(t *testing.T) {
	c := newRestoredCluster(t, "unreachable")
	c.restore("store")
	wantRefusal(t, "apply -f shop.yaml --yes", "did not respond", "--use-volume store=store")
	mustRun(t, "apply", "-f", "shop.yaml", "--use-volume", "store=store")
	wantServices(t, c.fakeLeader, "shop/db:store")
}

func TestIsolatedProjectDoesNotStartEmptyBesideRestoredData(t *testing.T) {
	c := newRestoredCluster(t)
	isolate(t, c.fakeLeader, "blog", "shop", "wiki")
	c.restore("store", "shop-store")
	wantRefusal(t, "apply -f blog.yaml --yes", "--use-volume store=store uses")
	mustRun(t, "apply", "-f", "wiki.yaml", "--use-volume", "store=wiki-store")
	mustRun(t, "apply", "-f", "shop.yaml")
	mustRun(t, "apply", "-f", "blog.yaml", "--use-volume", "store=store")
	mustRun(t, "apply", "-f", "blog.yaml")
	wantServices(t, c.fakeLeader, "blog/blog-db:store shop/shop-db:shop-store wiki/wiki-db:wiki-store")
	if record, _ := c.View().Volume("store"); record.Project != "blog" || record.Unclaimed {
		t.Errorf("record = %+v, want it claimed by blog", record)
	}
}

func TestSpecOfAFormerlyIsolatedProjectFindsItsVolume(t *testing.T) {
	c := newRestoredCluster(t)
	c.restore("shop-store:shop")
	writeTestFile(t, "db.yaml", strings.Replace(nativeDB, "name: data", "name: store", 1))
	wantRefusal(t, "apply -f db.yaml -p shop --yes", "orchctl project create shop")
	mustRun(t, "project", "create", "shop")
	mustRun(t, "apply", "-f", "db.yaml", "-p", "shop")
	wantServices(t, c.fakeLeader, "shop/shop-db:shop-store")
}

func TestRestoreOfFilesChecksItsFlags(t *testing.T) {
	newVolumeCluster(t)
	for flags, want := range map[string]string{
		"--path a":                       "missing [to]",
		"--to out":                       "missing [path]",
		"--path a --to=":                 "must not be empty",
		"--path a --to out --stdout":     "[path stdout]",
		"--path a --to out --as b":       "[as path]",
		"--path a/../../b --to out":      "without '..'",
		"--path a/x --path b/x --to out": "would both be written",
	} {
		wantRefusal(t, "volume restore store "+flags, want)
	}
}

// A volume may have its project's prefix in the file, and is then not the file's volume without it.
func TestRestoredVolumeKeepsItsNameInTheFile(t *testing.T) {
	for _, file := range []string{"shop.yaml", "db.yaml"} {
		t.Run(file, func(t *testing.T) {
			c := newRestoredCluster(t)
			c.restoreAs("shop-store", fsm.RestoreSource{Key: "shop-store", Project: "shop", NameInFile: "shop-store"})
			writeTestFile(t, "db.yaml", strings.Replace(nativeDB, "name: data", "name: store", 1))
			mustRun(t, "apply", "-f", file, "-p", "shop", "--yes")
			wantServices(t, c.fakeLeader, "shop/db:store")
		})
	}
}

func TestChoiceThatCannotBeFollowedIsRefused(t *testing.T) {
	c := newRestoredCluster(t)
	c.restore("store", "shop-store")
	writeTestFile(t, "db.yaml", strings.Replace(nativeDB, "name: data", "name: store", 1))
	wantRefusal(t, "apply -f db.yaml -p shop --yes --use-volume store=shop-store", "write shop-store in the file")
	wantServices(t, c.fakeLeader, "")
}
